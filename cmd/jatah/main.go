// Command jatah is the rate limiter as a program. It runs a node, checks configurations and calls running nodes.
//
//	jatah serve --limit api=100/min,burst=20
//	jatah take api user:42
//	jatah advise access.log
//	jatah demo
//
// The exit code is 0 for success, 1 for a failure, 2 for wrong usage, and 3 if take was denied.
// doctor exits with 1 if it has found problems, and with 2 if it could not check.
//
// On SIGTERM or SIGINT, serve hands off its keys and exits with 0 within 10 seconds.
// A second signal ends any command at once, with 1. On SIGHUP, serve reloads its files, if it has any.
package main

import (
	"os"

	"github.com/jatah-io/jatah/server"
)

func main() { os.Exit(server.Main()) }
