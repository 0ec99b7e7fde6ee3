package clients

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/bench/compare/report"
	"github.com/jatah-io/jatah/internal/proc"
)

const (
	connections = 64
	users       = 100_000
)

// measureApp emits the throughput of the client's web application behind each peer.
func (b *bench) measureApp(ctx context.Context, c client) (err error) {
	addresses, err := proc.Addresses(len(peers))
	if err != nil {
		return err
	}
	visitor := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: connections}, Timeout: 30 * time.Second}
	var apps []*proc.Process
	defer func() {
		visitor.CloseIdleConnections()
		err = errors.Join(err, proc.StopAll(apps))
	}()
	for peer, name := range peers {
		_, port, _ := strings.Cut(addresses[peer], ":")
		app, err := proc.Start(ctx, proc.Spec{
			Program: c.app[0], Args: slices.Concat(c.app[1:], []string{name, b.addresses[peer], port}), Env: c.env, Dir: b.dir,
			Ready: func(ctx context.Context) error { return visit(ctx, visitor, addresses[peer]) },
		})
		if err != nil {
			return err
		}
		apps = append(apps, app)
	}
	rates, err := b.alternate(b.appTurn, func(peer int, length time.Duration) (float64, error) {
		return load(ctx, visitor, addresses[peer], length)
	})
	if err != nil {
		return err
	}
	for peer, name := range peers {
		b.emit(report.Sample{Case: name, Peer: c.name, Unit: rateUnit, Value: median(rates[peer])})
	}
	return nil
}

// load keeps all connections busy for a while, and returns the requests per second.
func load(ctx context.Context, visitor *http.Client, address string, length time.Duration) (float64, error) {
	var served atomic.Int64
	var visitors sync.WaitGroup
	errs := make([]error, connections)
	began := time.Now()
	for i := range errs {
		visitors.Go(func() {
			for more := true; more; more = errs[i] == nil && time.Since(began) < length {
				errs[i] = visit(ctx, visitor, address)
				served.Add(1)
			}
		})
	}
	visitors.Wait()
	return float64(served.Load()) / time.Since(began).Seconds(), cmp.Or(errs...)
}

// visit fails unless a limiter has admitted the request, because an error may be much faster than a decision.
func visit(ctx context.Context, visitor *http.Client, address string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/", nil)
	if err != nil {
		return err
	}
	req.Header.Set("X-User", "user:"+strconv.Itoa(rand.N(users)))
	resp, err := visitor.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && (resp.StatusCode != http.StatusOK || resp.Header.Get("RateLimit") == "") {
		return fmt.Errorf("got %s %q, want 200 with the header RateLimit", resp.Status, body)
	}
	return err
}
