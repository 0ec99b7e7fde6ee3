// Command customers is a service whose database has each customer's rates and usage. All its replicas enforce those
// rates together, and restore the usage when they start. docs/how-to/customer-quotas.md explains it. This gives the
// customer acme three calls a month:
//
//	mkdir -p db/customers
//	echo '{"id": "acme", "per_minute": 60, "per_month": 3}' >db/customers/key-of-acme
//	go run ./examples/customers
//	curl -H 'X-API-Key: key-of-acme' http://127.0.0.1:9000/
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/jatah-io/jatah"
)

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	cfg, err := jatah.ConfigFromEnv()
	if err != nil {
		return err
	}
	cfg.StateDir = cmp.Or(cfg.StateDir, "none") // the database has the usage
	node, err := jatah.Start(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }() // hands the counts to the other peers

	s, err := newService(node, database(cmp.Or(os.Getenv("DB"), "db")))
	if err != nil {
		return err
	}
	if err := s.restore(ctx); err != nil {
		return fmt.Errorf("restoring the usage: %w", err)
	}

	server := &http.Server{Addr: "127.0.0.1:" + cmp.Or(os.Getenv("PORT"), "9000"), Handler: s,
		ReadHeaderTimeout: 15 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		drain, cancel := context.WithTimeout(context.Background(), 8*time.Second)
		defer cancel()
		_ = server.Shutdown(drain) // a client may never finish its request, and Docker kills after 10 s
		return nil
	}
}
