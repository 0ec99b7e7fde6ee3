package main

import (
	"context"
	"flag"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/server/limitsfile"
)

var (
	addr       = flag.String("http", "127.0.0.1:8090", "`address` of the service")
	adminAddr  = flag.String("admin", "127.0.0.1:9090", "private `address` for operators and probes")
	tokensFile = flag.String("tokens", "", "`file` with the tokens for -admin, which needs them beyond loopback")
	limitsFile = flag.String("limits", "", "`file` with limits that replace those of the code")
)

// startNode starts a node that follows the file of -limits, if there is one.
func startNode(ctx context.Context) (*jatah.Node, error) {
	cfg, err := jatah.ConfigFromEnv() // the other replicas, and the proxies
	if err != nil {
		return nil, err
	}
	if *limitsFile != "" {
		return limitsfile.Start(ctx, cfg, *limitsFile)
	}
	return jatah.Start(ctx, cfg)
}
