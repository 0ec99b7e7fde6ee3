// Package cli is the command line of the program jatah.
package cli
