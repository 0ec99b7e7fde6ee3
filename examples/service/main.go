// Command service is the HTTP service of the README. All its copies together allow each client ten requests a minute.
//
//	go run ./examples/service
//	curl -i http://127.0.0.1:9000/
//
// It runs alone unless JATAH_CLUSTER_ variables are set. See examples/embed for probes, metrics and reloading.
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

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/middleware"
)

func main() {
	cfg, err := jatah.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	node, err := jatah.Start(context.Background(), cfg) // joins the other instances
	if err != nil {
		log.Fatal(err)
	}
	api, err := node.Define(jatah.Limit{Name: "api", Rate: jatah.PerMinute(10)})
	if err != nil {
		log.Fatal(err)
	}
	hello := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "hello") })
	handler := middleware.Limit(api, middleware.ByIP)(hello)

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	addr := "127.0.0.1:" + cmp.Or(os.Getenv("PORT"), "9000")
	err = httpapi.ListenAndServe(ctx, addr, handler, nil, 0) // net/http without TLS, and a graceful stop
	stop()
	if err := errors.Join(err, node.Close()); err != nil { // Close hands the counts over
		log.Fatal(err)
	}
}
