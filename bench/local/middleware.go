package local

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"time"

	"github.com/go-chi/httprate"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bench/report"
	"github.com/jatah-io/jatah/middleware"
)

const middlewareDoc = `One goroutine sends requests from 1,000 addresses through a middleware to an empty handler.
There is no network, and all requests are allowed. Both peers send their default headers: Jatah five, httprate three.

- one is a limit per minute for each address.
- two adds a limit per day. httprate needs two middlewares for that.
- parent is one, under a total for all addresses. httprate needs two middlewares here too.

CPU time includes garbage collection, with 8 MB of other data on the heap, and the peer's work in the background.`

// The limits of the suite middleware. No turn uses half of one.
const perMinute, perDay, totalPerMinute = 10_000, 100_000, 100_000_000

// Middleware is the suite middleware.
func Middleware() report.Suite {
	return report.Suite{
		Name: "middleware", Doc: middlewareDoc, Modules: []string{"github.com/go-chi/httprate"}, Run: runMiddleware,
		Summary: report.Summary{
			Conditions: "Nanoseconds of CPU time per allowed request, in one process.",
			Columns: []report.Column{
				{Label: "one limit", Case: "one", Unit: "cpu ns/op"},
				{Label: "two limits", Case: "two", Unit: "cpu ns/op"},
				{Label: "a limit with a parent", Case: "parent", Unit: "cpu ns/op"},
			},
		},
	}
}

func runMiddleware(ctx context.Context, o report.Options, emit func(report.Sample)) error {
	applicationData := make([]byte, 8<<20)
	defer runtime.KeepAlive(applicationData)
	length := 500 * time.Millisecond
	if o.Short {
		length = 100 * time.Millisecond
	}
	for range o.Rounds {
		for _, name := range []string{"one", "two", "parent"} {
			for _, p := range []peer{ourMiddleware(name), httprateMiddleware(name)} {
				got, err := middlewareTurn(ctx, p, length)
				if err != nil {
					return fmt.Errorf("%s, %s: %w", p.name, name, err)
				}
				emit(report.Sample{Case: name, Peer: p.name, Unit: "cpu ns/op", Value: got.per(got.cpu)})
				emit(report.Sample{Case: name, Peer: p.name, Unit: "allocs/op", Value: float64(got.mallocs) / float64(got.ops)})
			}
		}
	}
	return nil
}

func middlewareTurn(ctx context.Context, p peer, length time.Duration) (cost, error) {
	s, err := p.open(ctx, ample, 0)
	if err != nil {
		return cost{}, err
	}
	defer s.close()
	d := draw(1)
	quietHeap()
	if err := s.warm(ctx, d); err != nil {
		return cost{}, err
	}
	got, err := s.turn(d, 1, length)
	if err != nil {
		return cost{}, err
	}
	return got, got.expect(ample)
}

func ourMiddleware(name string) peer {
	var rule middleware.Rule
	for _, limit := range map[string][]string{"one": {"minute"}, "two": {"minute", "day"}, "parent": {"child"}}[name] {
		rule.Limits = append(rule.Limits, middleware.RuleLimit{Limit: limit, Key: []middleware.KeyPart{middleware.ByIP}})
	}
	return peer{name: baseline, open: func(ctx context.Context, _ quota, _ int) (*subject, error) {
		node, err := jatah.Start(ctx, jatah.Config{Logger: slog.New(slog.DiscardHandler), Limits: []jatah.Limit{
			{Name: "minute", Rate: jatah.PerMinute(perMinute)},
			{Name: "day", Rate: jatah.PerDay(perDay)},
			{Name: "total", Rate: jatah.PerMinute(totalPerMinute)},
			{Name: "child", Rate: jatah.PerMinute(perMinute), Parent: "total"},
		}})
		if err != nil {
			return nil, err
		}
		rules, err := middleware.New(node, middleware.Config{Rules: []middleware.Rule{rule}})
		if err != nil {
			_ = node.Close()
			return nil, err
		}
		return &subject{take: requestsThrough(rules.Middleware), close: func() { _ = node.Close() }}, nil
	}}
}

func httprateMiddleware(name string) peer {
	limit := func(next http.Handler) http.Handler {
		switch name {
		case "two":
			next = httprate.LimitBy(perDay, 24*time.Hour, peerAddress)(next)
		case "parent":
			next = httprate.LimitBy(totalPerMinute, time.Minute, httprate.Key("*"))(next)
		}
		return httprate.LimitBy(perMinute, time.Minute, peerAddress)(next)
	}
	return peer{name: "httprate", open: func(context.Context, quota, int) (*subject, error) {
		return &subject{take: requestsThrough(limit), close: func() {}}, nil
	}}
}

func peerAddress(r *http.Request) (string, error) {
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	return httprate.CanonicalizeIP(host), err
}

// requestsThrough returns a take that ignores its key, and sends the next address's request through a middleware.
func requestsThrough(limit func(http.Handler) http.Handler) func(string) bool {
	requests := make([]*http.Request, 1000)
	for i := range requests {
		requests[i] = httptest.NewRequest(http.MethodGet, "/v1/items/7", nil)
		requests[i].RemoteAddr = fmt.Sprintf("198.18.%d.%d:4000", i/250, i%250)
	}
	sent, served, w := 0, false, httptest.NewRecorder()
	handler := limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served = true }))
	return func(string) bool {
		clear(w.Header())
		sent++
		served = false
		handler.ServeHTTP(w, requests[sent%len(requests)])
		return served
	}
}
