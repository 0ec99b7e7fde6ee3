// Package clustertest tests and measures whole nodes and clusters through the API of package jatah.
//
// Most tests run in virtual time on cluster/simnet. cluster_test.go has the harness, and checker_test.go checks the
// limit. The package has no code besides its tests.
package clustertest
