// Package process tests the program jatah from outside: as real processes, with signals, packet filters and proxies.
// It also tests the files in deploy/ that start the program.
//
//	go test ./server/test/process                # needs only Go
//	go test -tags system ./server/test/process   # also the tests that need root, other tools or git history, and floods
//
// startServer in node_test.go starts a node, and startCluster starts several. With -short, no process is started.
package process
