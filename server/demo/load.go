package demo

import (
	"context"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"
)

// workers bounds the concurrent requests. At the default load, that covers an owner that is unresponsive for a second.
const workers = 192

// load sends requests at a steady pace and does not wait for answers. Like a balancer, it avoids a dead service.
type load struct {
	services []*service
	perSec   float64
	nodes    []float64 // probability of each service
	keys     []float64 // probability of each key
	names    []string

	down [nodes]atomic.Bool
	lost atomic.Int64 // requests that the machine was too slow to send
}

// job is one request to send.
type job struct{ node, key int }

// newClient returns a client for all workers. It closes a spare connection before the server does so after 5 s.
// Otherwise a request that is sent at that moment would fail.
func newClient() *http.Client {
	return &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: workers, IdleConnTimeout: 3 * time.Second}}
}

// run offers requests until ctx ends and waits for those under way.
func (l *load) run(ctx context.Context, rng *rand.Rand) {
	client := newClient()
	defer client.CloseIdleConnections()
	jobs := make(chan job, workers)
	var running sync.WaitGroup
	for range workers {
		running.Go(func() {
			for j := range jobs {
				l.send(client, j)
			}
		})
	}
	defer running.Wait()
	defer close(jobs)

	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	start := time.Now()
	sent := 0
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		due := int(l.perSec * time.Since(start).Seconds())
		for ; sent < due; sent++ {
			select {
			case jobs <- l.pick(rng):
			default:
				l.lost.Add(1)
			}
		}
	}
}

func (l *load) pick(rng *rand.Rand) job {
	j := job{node: pickIndex(rng, l.nodes), key: pickIndex(rng, l.keys)}
	for l.down[j.node].Load() {
		j.node = (j.node + 1) % len(l.services)
	}
	return j
}

// pickIndex picks an index with the given probabilities.
func pickIndex(rng *rand.Rand, probabilities []float64) int {
	x := rng.Float64()
	for i, p := range probabilities {
		x -= p
		if x < 0 {
			return i
		}
	}
	return len(probabilities) - 1
}

func (l *load) send(client *http.Client, j job) {
	resp, err := client.Get("http://" + l.services[j.node].addr + "/hello?user=" + url.QueryEscape(l.names[j.key]))
	if err != nil {
		return // the service counts its own failures
	}
	_, _ = io.Copy(io.Discard, resp.Body) // so that the connection can be reused
	resp.Body.Close()
}
