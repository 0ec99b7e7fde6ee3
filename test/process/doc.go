// Package process tests the program jatah from outside: as real processes, with signals, packet filters and proxies.
// It also tests the files in deploy/ that start the program.
//
// startServer in node_test.go starts a node, and startCluster starts several. With -short, no process is started.
package process
