// Package server runs the node of `jatah serve`.
//
// [Run] opens the ports for HTTP, Redis and Envoy, joins the cluster, reloads the configuration, and stops
// gracefully.
// The package knows no flags: server/cli reads the command line, and server/config reads the files.
//
// server.go tells the start and the stop. reload.go polls the files, and applies their changes.
package server
