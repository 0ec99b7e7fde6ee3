// Command peer is an application that embeds Jatah, for tests of real processes that need standbys. It takes the place
// of "jatah serve --config FILE": it reads the same file, and serves the same HTTP API.
package main

import (
	"cmp"
	"context"
	"errors"
	"log"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/server/admin"
	"github.com/jatah-io/jatah/server/internal/config"
	"github.com/jatah-io/jatah/server/limitsfile"
)

func main() {
	if len(os.Args) != 4 || os.Args[1] != "serve" || os.Args[2] != "--config" {
		log.Fatal("usage: peer serve --config FILE")
	}
	if err := serve(os.Args[3]); err != nil {
		log.Fatal(err)
	}
}

func serve(path string) error {
	signal.Ignore(syscall.SIGHUP) // the node notices a changed file by itself
	stopping, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	file, err := config.Read(path, nil, nil).Config()
	if err != nil {
		return err
	}
	file.Node.StateDir = cmp.Or(file.Node.StateDir, "none") // a server's file reads "none" as no directory
	file.Node.Logger = slog.New(slog.NewTextHandler(os.Stderr, nil))
	node, err := limitsfile.Start(context.Background(), jatah.Config(file.Node), path)
	if err != nil {
		return err
	}
	api, err := admin.New(node, admin.Config{Insecure: true})
	if err != nil {
		return errors.Join(err, node.Close())
	}
	api.SetAccess(file.Access())
	listener, err := net.Listen("tcp", file.HTTP)
	if err != nil {
		return errors.Join(err, node.Close())
	}
	server := httpapi.NewServer(api, file.Node.Logger)
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(httpapi.NewListener(listener, 0, file.Node.Logger)) }()
	select {
	case err = <-failed:
	case <-stopping.Done():
	}

	// The checker's pings keep a connection busy, so the drain may run out of time. That is no failure.
	api.Close()
	drain, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	_ = server.Shutdown(drain)
	return errors.Join(err, node.Close())
}
