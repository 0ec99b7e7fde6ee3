// Command webhooks is a pool of workers that send webhooks. All its replicas together send each tenant's webhooks to
// one destination at 10 a second and 3 at a time, and all pause when that destination answers 429.
// docs/how-to/workers.md explains it.
//
// Standard input and output stand for your job queue: the command reads jobs as lines of JSON, and prints those that it
// has taken but not delivered.
//
//	echo '{"id": "1", "tenant": "acme", "url": "http://127.0.0.1:9000/", "body": "{}"}' | go run ./examples/webhooks
//
// It runs alone unless JATAH_CLUSTER_ variables are set. It posts to any URL, so check the URLs that tenants give you.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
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
	node, err := jatah.Start(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }() // only after the workers have released their permits

	base := http.DefaultTransport.(*http.Transport).Clone()
	base.ResponseHeaderTimeout = 20 * time.Second // http.Client.Timeout would include the wait for a turn
	s, err := newSender(node, base)
	if err != nil {
		return err
	}
	jobs, undelivered := make(chan job), log.New(os.Stdout, "", 0)
	go read(os.Stdin, jobs)
	s.work(ctx, jobs, func(j job, err error) {
		log.Printf("job %q: %v", j.ID, err)
		line, _ := json.Marshal(j) // a job has only strings
		undelivered.Printf("%s", line)
	})
	return nil
}

// read sends the job of each line, and closes the channel at the end.
func read(from io.Reader, jobs chan<- job) {
	defer close(jobs)
	lines := bufio.NewScanner(from)
	for n := 1; lines.Scan(); n++ {
		var j job
		if err := json.Unmarshal(lines.Bytes(), &j); err != nil {
			log.Printf("line %d: %v", n, err)
			continue
		}
		jobs <- j
	}
	if err := lines.Err(); err != nil {
		log.Printf("reading the jobs: %v", err)
	}
}
