//go:build unix

package workers

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

// key is the one key of both limits.
const key = "acme"

// The test binary is also the worker in Go. Like those in testdata, it reads SERVICE, WORKER and SERVERS.
// Without SERVERS, it embeds a peer, and WORKER may list several names.
func TestMain(m *testing.M) {
	proctest.Main(m, func() {
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		defer stop()
		if servers := os.Getenv("SERVERS"); servers != "" {
			callServers(ctx, strings.Split(servers, ","))
		} else {
			embedPeer(ctx)
		}
	})
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// A permit is that of the library or of the client.
type permit interface {
	Done() <-chan struct{}
	Release(context.Context) error
}

// limits are the two limits, as the library or the client offers them.
type limits struct {
	acquire func(context.Context) (permit, error)
	pacing  client.TransportConfig
}

func callServers(ctx context.Context, addrs []string) {
	c, err := client.New(client.Config{Addrs: addrs})
	must(err)
	running, rate := c.Limiter("running"), c.Limiter("calls")
	limits{
		acquire: func(ctx context.Context) (permit, error) {
			p, d := running.AcquireWait(ctx, client.Key{key}, 0)
			return p, d.Err
		},
		pacing: client.TransportConfig{
			Wait: func(r *http.Request, _ string) error { return rate.Wait(r.Context(), client.Key{key}, 1).Err },
			Pause: func(ctx context.Context, _ string, d time.Duration) error {
				return rate.Pause(ctx, client.Key{key}, d)
			},
		},
	}.work(ctx)
}

func embedPeer(ctx context.Context) {
	cfg, err := jatah.ConfigFromEnv()
	must(err)
	node, err := jatah.Start(ctx, cfg)
	must(err)
	running := node.MustDefine(jatah.Limit{
		Name: "running", Algorithm: jatah.Concurrency, Max: permits, TTL: permitTTL, Fallback: jatah.FallbackWait,
	})
	rate := node.MustDefine(jatah.Limit{
		Name: "calls", Rate: jatah.PerSecond(callsPerSecond), Burst: 1, Fallback: jatah.FallbackWait,
	})
	limits{
		acquire: func(ctx context.Context) (permit, error) {
			p, d := running.AcquireWait(ctx, key, 0)
			return p, d.Err
		},
		pacing: client.TransportConfig{
			Key:   func(*http.Request) string { return key },
			Wait:  func(r *http.Request, key string) error { return rate.Wait(r.Context(), key, 1).Err },
			Pause: rate.Pause,
		},
	}.work(ctx)
	must(node.Close())
}

// work runs the workers of this process until ctx ends. Each runs jobs, and beside them makes calls.
func (l limits) work(ctx context.Context) {
	paced, err := client.NewTransport(nil, l.pacing)
	must(err)
	var all sync.WaitGroup
	repeat := func(step func() error) {
		all.Go(func() {
			for ctx.Err() == nil {
				if err := step(); ctx.Err() == nil {
					must(err)
				}
			}
		})
	}
	for name := range strings.SplitSeq(os.Getenv("WORKER"), ",") {
		repeat(func() error { return l.runJob(ctx, name) })
		repeat(func() error { return get(ctx, paced, "call", name) })
	}
	all.Wait()
}

// runJob finishes a job that has begun even if ctx ends, unless it loses its permit.
func (l limits) runJob(ctx context.Context, name string) error {
	p, err := l.acquire(ctx)
	if err != nil {
		return err
	}
	defer p.Release(ctx)
	held, abort := context.WithCancel(context.Background())
	defer abort()
	go func() {
		<-p.Done()
		abort()
	}()
	if err = get(held, http.DefaultTransport, "job", name); errors.Is(err, context.Canceled) {
		return get(ctx, http.DefaultTransport, "lost", name)
	}
	return err
}

func get(ctx context.Context, via http.RoundTripper, what, name string) error {
	url := fmt.Sprintf("%s/%s/%s", os.Getenv("SERVICE"), what, name)
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := via.RoundTrip(r)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}
