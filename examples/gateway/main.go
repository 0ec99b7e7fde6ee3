// Command gateway holds each customer to a budget, in front of a chat API with streamed answers.
//
// In this directory, start a server and the gateway, each in its own terminal:
//
//	jatah serve --config jatah.yaml
//	UPSTREAM_URL=http://127.0.0.1:8000/v1/chat/completions go run .   # with the address of your chat API
//
// Then send a request as Ada, and see what it has cost her:
//
//	curl -N -H 'Authorization: Bearer key-of-ada' http://127.0.0.1:8090/v1/chat/completions \
//	  --json '{"model":"small","max_tokens":200,"messages":[{"role":"user","content":"Hello"}]}'
//	jatah keys budget
//
// docs/how-to/budgets.md explains the gateway. gateway.py is its counterpart on FastAPI, and says what to install. Both
// read these variables:
//
//   - UPSTREAM_URL and UPSTREAM_TOKEN are the chat API and its bearer token.
//   - JATAH_URLS lists the nodes (http://127.0.0.1:8080), and JATAH_TOKEN is a token with the role take.
//   - CUSTOMERS is the file that maps API keys to customers (customers.json).
//   - ANSWER_SECONDS is the timeout for a whole response (180).
//   - DRAIN_SECONDS is how long the responses may go on after SIGTERM (5). The rest end, and cost what they have used.
//   - PORT is the gateway's port (8090).
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/jatah-io/jatah/client"
)

func main() {
	g, err := configure()
	if err == nil {
		err = serve("127.0.0.1:"+cmp.Or(os.Getenv("PORT"), "8090"), g)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func configure() (*gateway, error) {
	g := &gateway{upstreamURL: os.Getenv("UPSTREAM_URL"), upstreamToken: os.Getenv("UPSTREAM_TOKEN")}
	if g.upstreamURL == "" {
		return nil, errors.New("set UPSTREAM_URL to the address of the chat API")
	}
	var err error
	if g.answerTime, err = seconds("ANSWER_SECONDS", "180"); err != nil {
		return nil, err
	}
	if g.drainTime, err = seconds("DRAIN_SECONDS", "5"); err != nil {
		return nil, err
	}

	file, err := os.ReadFile(cmp.Or(os.Getenv("CUSTOMERS"), "customers.json"))
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(file, &g.customers); err != nil {
		return nil, fmt.Errorf("the file of customers: %w", err)
	}
	g.jatah, err = client.New(client.Config{
		Addrs:   strings.Split(cmp.Or(os.Getenv("JATAH_URLS"), "http://127.0.0.1:8080"), ","),
		Token:   os.Getenv("JATAH_TOKEN"),
		Timeout: takeTime,
		// The client repeats only a call that certainly was not applied. These attempts last until the call's deadline.
		Retry: client.Retry{Attempts: 1000, Max: 500 * time.Millisecond},
	})
	return g, err
}

// seconds reads a duration from a variable of the environment.
func seconds(name, byDefault string) (time.Duration, error) {
	n, err := strconv.Atoi(cmp.Or(os.Getenv(name), byDefault))
	if err != nil {
		return 0, fmt.Errorf("%s: %w", name, err)
	}
	return time.Duration(n) * time.Second, nil
}

// serve answers requests until a signal comes. A supervisor soon kills the process, and each open call would then cost
// its estimate. So serve ends the answers that outlast drainTime, and waits for their corrections.
func serve(addr string, g *gateway) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	answers, endAnswers := context.WithCancel(context.Background())
	defer endAnswers()
	g.answers = answers
	srv := &http.Server{Addr: addr, Handler: g, ReadTimeout: 30 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- srv.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		stop() // A second signal ends the process at once.
	}
	drain, cancel := context.WithTimeout(context.Background(), g.drainTime)
	defer cancel()
	if err := srv.Shutdown(drain); !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	endAnswers()
	err := srv.Close() // ends the writes to customers who have stopped reading
	g.calls.Lock()
	defer g.calls.Unlock()
	return err
}
