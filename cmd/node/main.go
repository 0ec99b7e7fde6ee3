// Command node runs one standalone node. It is "jatah serve", and has the same flags:
//
//	go run ./cmd/node --limit api=100/min
//	curl --json '{"limit":"api","key":"u1"}' http://127.0.0.1:8080/v1/take
//
// Nodes form a cluster with --node, --bind and --join: see docs/start/nodes.md.
// Install cmd/jatah rather than this command, because a program named node hides Node.js.
package main

import (
	"os"
	"slices"

	"github.com/jatah-io/jatah/server"
)

func main() {
	os.Args = slices.Insert(os.Args, 1, "serve")
	os.Exit(server.Main())
}
