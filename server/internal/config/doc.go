// Package config reads the settings of `jatah serve`. A [Reloader] applies changed files to a running node, in the
// server and in programs that embed a node.
//
// There are three layers: the YAML file with the files of limits_dir, the environment, and the flags. A later layer
// wins. It replaces a list, or a limit of the same name, as a whole. A field is one setting. It has a path
// (cluster.sync_interval), a variable (JATAH_CLUSTER_SYNC_INTERVAL) and usually a flag. A place says where a value was
// written.
//
// The tagged structs in settings.go and edge.go define the fields. The YAML library parses a file, and package decode
// fills the structs. Variables, flags and jatah.schema.json come from the same structs. To add a field, add it to its
// struct and to docs/reference/configuration.md, and run go generate.
//
// One error makes the whole configuration invalid. The package reports every error with its place and with advice.
// It rejects unknown fields, repeated keys, wrong types and a second document. An unknown variable is only a warning. A
// secret never appears in a message.
//
// The package does not test whether this machine can bind or reach an address.
package config
