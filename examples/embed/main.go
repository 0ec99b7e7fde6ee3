// Command embed is a service that limits its own callers to 5 requests a minute for each user.
//
//	go run ./examples/embed
//	curl 'http://127.0.0.1:8090/?user=ada'
//
// Several instances share the limit. Give each its own name and ports:
//
//	go run ./examples/embed -node a -http 127.0.0.1:8091 -bind 127.0.0.1:7951 -join 127.0.0.1:7951,127.0.0.1:7952
//	go run ./examples/embed -node b -http 127.0.0.1:8092 -bind 127.0.0.1:7952 -join 127.0.0.1:7951,127.0.0.1:7952
//
// Further instances can be stateless. They keep no counts, so you can kill them at any time:
//
//	go run ./examples/embed -node c -http 127.0.0.1:8093 -bind 127.0.0.1:7953 -join 127.0.0.1:7951 -stateless
//
// Instances on different machines also need the same secret in JATAH_SECRET: 32 random bytes in base64.
package main

import (
	"context"
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"math"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/jatah-io/jatah"
)

// drainTime is how long running requests may take after a signal.
const drainTime = 20 * time.Second

func main() {
	cfg := jatah.Config{Limits: []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(5)}}}
	addr := flag.String("http", "127.0.0.1:8090", "`address` of the service")
	flag.StringVar(&cfg.Node, "node", "", "`name` of this instance, unique in the cluster (default: the host name)")
	flag.StringVar(&cfg.Bind, "bind", "", "`address` for traffic between instances (default: run alone)")
	join := flag.String("join", "", "the -bind `addresses` of all instances, separated by commas")
	flag.BoolVar(&cfg.Stateless, "stateless", false, "leave the counts to the stateful instances of -join")
	flag.Parse()
	if *join != "" {
		cfg.Join = strings.Split(*join, ",")
	}
	if err := run(cfg, *addr); err != nil {
		log.Fatal(err) // log.Fatal skips deferred calls, so they are all in run.
	}
}

func run(cfg jatah.Config, addr string) (err error) {
	// Docker, Kubernetes and systemd send SIGTERM. Ctrl-C sends an interrupt.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // A second signal ends the process at once.

	if cfg.Secret, err = base64.StdEncoding.DecodeString(os.Getenv("JATAH_SECRET")); err != nil {
		return fmt.Errorf("JATAH_SECRET must be base64: %w", err)
	}
	node, err := jatah.Start(ctx, cfg)
	if errors.Is(err, context.Canceled) {
		return nil // The signal came while the node was joining.
	}
	if err != nil {
		return err
	}
	// Close hands this node's counts to the other instances. It runs on SIGTERM only because that is caught above.
	defer func() { err = errors.Join(err, node.Close()) }()

	api, ok := node.Lookup("api")
	if !ok {
		return errors.New(`the limit "api" is not defined`)
	}
	mux := http.NewServeMux()
	mux.Handle("/", limited(api))
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if err := node.Ready(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	return serve(ctx, node, addr, mux)
}

// serve answers requests until ctx ends or the node stops. Then it waits for the requests that still run.
func serve(ctx context.Context, node *jatah.Node, addr string, handler http.Handler) error {
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	slog.Info("listening", "try", fmt.Sprintf("curl 'http://%s/?user=ada'", ln.Addr()))
	srv := &http.Server{Handler: handler, ReadTimeout: 15 * time.Second, IdleTimeout: 2 * time.Minute}
	failed := make(chan error, 1)
	go func() { failed <- srv.Serve(ln) }()
	select {
	case <-ctx.Done():
	case err = <-failed:
	case <-node.Done():
		err = node.Err()
	}
	drain, cancel := context.WithTimeout(context.Background(), drainTime)
	defer cancel()
	return errors.Join(err, srv.Shutdown(drain))
}

func limited(api *jatah.Limiter) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user := r.FormValue("user") // A real service takes the user from its authentication.
		d := api.Take(r.Context(), user, 1)
		switch {
		case errors.Is(d.Err, jatah.ErrInvalid): // The name is empty or too long.
			http.Error(w, d.Err.Error(), http.StatusBadRequest)
		case d.Err != nil: // The caller has done nothing wrong.
			w.Header().Set("Retry-After", "1")
			http.Error(w, "cannot decide now; try again", http.StatusServiceUnavailable)
		case !d.OK:
			if d.RetryAfter != jatah.Never { // Waiting does not help against a block without an end.
				w.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(d.RetryAfter.Seconds()))))
			}
			http.Error(w, "too many requests", http.StatusTooManyRequests)
		default:
			fmt.Fprintf(w, "hello %s, %d left\n", user, d.Remaining)
		}
	})
}
