package main

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"

	"github.com/jatah-io/jatah/internal/testkit/launch"
)

const loadRules = `domain: shop
descriptors:
  - key: user
    rate_limit: {unit: minute, requests_per_unit: 100}
  - key: tenant
    rate_limit: {unit: minute, requests_per_unit: 1000000}
`

const (
	quietUsers = 20_000 // they send four calls of five, and stay within the limit
	hotUsers   = 10     // they send the rest, far above the limit
	tenants    = 20     // every second call also names one
	callers    = 64     // calls in flight under full load
)

// descriptor takes keys and values in turn.
func descriptor(pairs ...string) *common.RateLimitDescriptor {
	d := new(common.RateLimitDescriptor)
	for i := 0; i < len(pairs); i += 2 {
		d.Entries = append(d.Entries, &common.RateLimitDescriptor_Entry{Key: pairs[i], Value: pairs[i+1]})
	}
	return d
}

func nextRequest() *rls.RateLimitRequest {
	user := fmt.Sprint("quiet-", rand.IntN(quietUsers))
	if rand.IntN(5) == 0 {
		user = fmt.Sprint("hot-", rand.IntN(hotUsers))
	}
	r := &rls.RateLimitRequest{Domain: "shop"}
	r.Descriptors = append(r.Descriptors, descriptor("user", user))
	if rand.IntN(2) == 0 {
		r.Descriptors = append(r.Descriptors, descriptor("tenant", fmt.Sprint("tenant-", rand.IntN(tenants))))
	}
	return r
}

// A tally adds up the calls of one kind of load.
type tally struct {
	processor time.Duration // used by all processes of the service

	mu     sync.Mutex
	waits  []time.Duration // one for each call
	denied int
	err    error // of the first call that failed
}

func (t *tally) perProcessorSecond() float64 { return float64(len(t.waits)) / t.processor.Seconds() }

// send makes one call at a random server. It has a deadline as Envoy's calls do, but one that no server should reach.
func (s *service) send(ctx context.Context, t *tally) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	request := nextRequest()
	start := time.Now()
	answer, err := s.call(ctx, rand.IntN(len(s.conns)), request)
	wait := time.Since(start)

	t.mu.Lock()
	defer t.mu.Unlock()
	t.waits = append(t.waits, wait)
	t.err = cmp.Or(t.err, err)
	if answer.GetOverallCode() == rls.RateLimitResponse_OVER_LIMIT {
		t.denied++
	}
}

func (s *service) fullLoad(ctx context.Context, t *tally, length time.Duration) error {
	start := time.Now()
	var running sync.WaitGroup
	for range callers {
		running.Go(func() {
			for time.Since(start) < length {
				s.send(ctx, t)
			}
		})
	}
	running.Wait()
	return t.err
}

// fixedRate does not wait for an answer before the next call. So a server that stalls delays every call of that time.
func (s *service) fixedRate(ctx context.Context, t *tally, length time.Duration, rate int) error {
	start := time.Now()
	var running sync.WaitGroup
	for due := time.Duration(0); due < length; due += time.Second / time.Duration(rate) {
		time.Sleep(due - time.Since(start))
		running.Go(func() { s.send(ctx, t) })
	}
	running.Wait()
	return t.err
}

// measure adds the processor time that the service uses during load to the tally.
func (s *service) measure(t *tally, load func() error) error {
	before, err := launch.CPU(s.Procs)
	if err != nil {
		return err
	}
	if err := load(); err != nil {
		return err
	}
	after, err := launch.CPU(s.Procs)
	t.processor += after - before
	return err
}
