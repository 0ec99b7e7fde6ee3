// Package cli implements the jatah command.
//
// A command reads its flags, calls another package, and prints the result. Package daemon runs the node, and package
// client calls a running one.
//
// To add a command, write a function that returns a [cobra.Command], and list it in newRoot. Add a script to testdata/,
// and a row to docs/reference/commands.md.
package cli
