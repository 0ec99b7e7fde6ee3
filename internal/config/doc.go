// Package config reads the settings of a standalone node.
//
// There are three layers: the YAML file with the files of limits_dir, the environment, and the flags. A later layer
// wins. It replaces a list, or a limit of the same name, as a whole. A field is one setting. It has a path
// (cluster.sync_interval), a variable (JATAH_CLUSTER_SYNC_INTERVAL) and usually a flag. A place says where a value was
// written.
//
// One mistake makes the whole configuration invalid. The package reports every mistake with its place and with advice.
// It refuses unknown fields and variables, repeated keys, wrong types, aliases and a second document. A secret never
// appears in a message.
//
// The package does not test whether this machine can bind or reach an address.
package config
