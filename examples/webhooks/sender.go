package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
)

// A job is one webhook of a tenant.
type job struct {
	ID     string `json:"id"`
	Tenant string `json:"tenant"`
	URL    string `json:"url"`
	Body   string `json:"body"`
}

// A sender delivers webhooks within the limits that all replicas share. It is safe for concurrent use.
type sender struct {
	running *jatah.Limiter
	web     *http.Client
}

// limitKey names the value in a request's context that has its key under both limits.
type limitKey struct{}

var errPermitLost = errors.New("the permit is lost")

// newSender defines the limits. The requests leave through base.
func newSender(node *jatah.Node, base http.RoundTripper) (*sender, error) {
	running := node.MustDefine(jatah.Limit{
		Name: "running", Algorithm: jatah.Concurrency, Max: 3, TTL: 30 * time.Second, Fallback: jatah.FallbackWait,
	})
	rate := node.MustDefine(jatah.Limit{
		Name: "webhooks", Rate: jatah.PerSecond(10), Burst: 1, Fallback: jatah.FallbackWait,
	})
	transport, err := client.NewTransport(base, client.TransportConfig{
		Key:   func(r *http.Request) string { return r.Context().Value(limitKey{}).(string) },
		Wait:  func(r *http.Request, key string) error { return rate.Wait(r.Context(), key, 1).Err },
		Pause: rate.Pause,
	})
	if err != nil {
		return nil, err
	}
	// A redirect would lead to a destination whose limits the job has not waited for.
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &sender{running: running, web: &http.Client{Transport: transport, CheckRedirect: noRedirect}}, nil
}

// deliver sends one webhook in its turn. The end of waiting interrupts only the wait for a permit, and the end of
// working also a delivery that has begun.
func (s *sender) deliver(waiting, working context.Context, j job) error {
	to, err := url.Parse(j.URL)
	if err != nil {
		return err
	}
	key := jatah.Key(j.Tenant, strings.ToLower(to.Host))

	permit, d := s.running.AcquireWait(waiting, key, 0) // a ttl of 0 renews the permit until its release
	if !d.OK {
		return d.Err
	}
	defer func() { _ = permit.Release(working) }() // a permit that cannot be released expires

	ctx, cancel := context.WithCancelCause(context.WithValue(working, limitKey{}, key))
	defer cancel(nil)
	go func() {
		<-permit.Done() // the release closes it too, so this goroutine always ends
		cancel(errPermitLost)
	}()
	return s.post(ctx, j)
}

func (s *sender) post(ctx context.Context, j job) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, j.URL, strings.NewReader(j.Body))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Idempotency-Key", j.ID) // lets the transport repeat the request after a 429
	resp, err := s.web.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("the destination answered %s", resp.Status)
	}
	return nil
}
