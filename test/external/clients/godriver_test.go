//go:build unix

package clients

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/lib/chans"
)

type goDriver struct {
	t         *testing.T
	c         *client.Client
	errors    atomic.Int64
	lastError atomic.Value
	served    atomic.Int64
	jobs      atomic.Int64
	permits   []*client.Permit
}

func (g *goDriver) call(o op) (r reply, err error) {
	ctx := g.t.Context()
	if o.Deadline > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(o.Deadline)*time.Millisecond)
		defer cancel()
	}
	if o.GiveUp > 0 { // unlike a deadline, the client cannot see this coming
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer cancel()
		time.AfterFunc(time.Duration(o.GiveUp)*time.Millisecond, cancel)
	}
	l := g.c.Limiter(o.Limit).Plan(o.Plan)
	if o.Quota != nil {
		l = l.With(*o.Quota)
	}
	var d client.Decision
	switch o.Op {
	case "new":
		g.c, err = client.New(client.Config{
			Addrs: o.Addrs, Token: o.Token, CAFile: o.CAFile, Timeout: time.Duration(o.Timeout) * time.Millisecond,
		})
	case "serve":
		r.URL, err = g.serve(o)
	case "served":
		r.Count = g.served.Load()
	case "together":
		r.Replies = make([]reply, len(o.Calls))
		var calls sync.WaitGroup
		for i, call := range o.Calls {
			calls.Go(func() {
				time.Sleep(time.Duration(call.After) * time.Millisecond)
				r.Replies[i], _ = g.call(call) // only "new" and "serve" return an error
			})
		}
		calls.Wait()
	case "flood":
		d = flood(ctx, l, o.Key)
	case "address_key":
		r.Key = client.AddressKey(o.Addrs[0])[0]
	case "errors":
		r.Count = g.errors.Load()
		r.Detail, _ = g.lastError.Load().(string)
	case "take":
		d = l.Take(ctx, o.Key, o.Cost)
	case "fields":
		text, _ := json.Marshal(l.Take(ctx, o.Key, o.Cost))
		err = json.Unmarshal(text, &r.Fields)
	case "wait":
		d = l.Wait(ctx, o.Key, o.Cost)
	case "acquire", "job":
		return g.acquire(ctx, l, o), nil
	case "lost":
		d.OK = chans.Closed(g.permits[len(g.permits)-1].Done())
	case "release":
		last := len(g.permits) - 1
		d.Err, g.permits = g.permits[last].Release(ctx), g.permits[:last]
		d.OK = d.Err == nil || errors.Is(d.Err, client.ErrPermit)
	case "pause":
		d.Err = l.Pause(ctx, o.Key, time.Duration(o.For)*time.Millisecond)
		d.OK = d.Err == nil
	case "refund":
		d = l.Refund(ctx, o.Key, o.Cost)
	case "charge":
		d = l.Charge(ctx, o.Key, o.Cost)
	case "peek":
		s, err := l.Peek(ctx, o.Key)
		d = client.Decision{Remaining: s.Remaining, Err: err}
	case "take_all", "take_and_refund":
		var takes []client.Request
		for _, take := range o.Takes {
			takes = append(takes, client.Request{Limiter: g.c.Limiter(take.Limit), Key: take.Key, Cost: take.Cost})
		}
		all := g.c.TakeAll(ctx, takes)
		d = client.Decision{OK: all.OK, Err: all.Err}
		if first := takes[0]; o.Op == "take_and_refund" {
			d = first.Limiter.RefundTake(ctx, first.Key, first.Cost, all.Decisions[0], time.Now())
		}
	}
	r.Allowed, r.Remaining = d.OK, d.Remaining
	if d.Err != nil {
		r.Error, r.Detail = kindOf(d.Err), d.Err.Error()
	}
	return r, err
}

func (g *goDriver) acquire(ctx context.Context, l *client.Limiter, o op) reply {
	if o.Max > 0 {
		l = l.With(client.Quota{Max: o.Max})
	}
	acquire := l.Acquire
	if o.Wait {
		acquire = l.AcquireWait
	}
	p, d := acquire(ctx, o.Key, 0)
	switch {
	case d.Err != nil && ctx.Err() != nil:
		return reply{Error: "deadline", Detail: d.Err.Error()}
	case d.Err != nil:
		return reply{Error: kindOf(d.Err), Detail: d.Err.Error()}
	case d.OK && o.Op == "job":
		defer p.Release(ctx)
		return reply{Allowed: true, Count: g.jobs.Add(1)}
	case d.OK:
		g.permits = append(g.permits, p)
	}
	return reply{Allowed: d.OK}
}

func kindOf(err error) string {
	switch p, responded := errors.AsType[*client.Problem](err); {
	case errors.Is(err, client.ErrUncertain):
		return "uncertain"
	case errors.Is(err, client.ErrImpossible), errors.Is(err, client.ErrInvalid), responded && p.Status/100 == 4:
		return "invalid"
	case errors.Is(err, client.ErrDeadline):
		return "deadline"
	}
	return "unavailable"
}

func flood(ctx context.Context, l *client.Limiter, key client.Key) client.Decision {
	first := make(chan client.Decision, 1)
	for range 100 {
		for range 1000 {
			go func() {
				select {
				case first <- l.Take(ctx, key, 1):
				default:
				}
			}()
		}
		select {
		case d := <-first:
			return d
		case <-time.After(10 * time.Millisecond):
		}
	}
	return <-first
}

func (g *goDriver) serve(o op) (url string, err error) {
	var h http.Handler = http.HandlerFunc(g.handle)
	for _, l := range slices.Backward(o.Layers) {
		h = g.c.Limiter(l.Limit).Middleware(g.config(l))(h)
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.RemoteAddr = cmp.Or(r.Header.Get("X-Forwarded-For"), r.RemoteAddr)
		r.URL.Path = strings.TrimPrefix(r.URL.Path, "/v1")
		if r.URL.Path == "/after-hang-up" {
			<-r.Context().Done()
		}
		h.ServeHTTP(w, r)
	}))
	if o.Socket != "" {
		server.Listener.Close()
		if server.Listener, err = net.Listen("unix", o.Socket); err != nil {
			return "", err
		}
	}
	server.Start()
	g.t.Cleanup(server.Close)
	return server.URL, nil
}

func (g *goDriver) handle(w http.ResponseWriter, r *http.Request) {
	g.served.Add(1)
	if r.URL.Path == "/cors" {
		w.Header().Set("Access-Control-Allow-Methods", "POST")
	}
	if r.URL.Path == "/routed" {
		w.Header().Set("Allow", "DELETE, GET, HEAD, PUT")
		fmt.Fprint(w, w.Header().Get("Allow"))
	} else if r.Header.Get("Upgrade") == "" {
		app(w, r)
	} else if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
		fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		conn.Close()
	}
}

func (g *goDriver) config(l layer) client.MiddlewareConfig {
	cfg := client.MiddlewareConfig{PlainKey: l.PlainKey, OnError: func(_ *http.Request, err error) {
		g.lastError.Store(err.Error())
		g.errors.Add(1)
	}}
	if l.Fallback == "deny" {
		cfg.Fallback = client.FallbackDeny
	}
	options := map[string]any{}
	if !l.ByAddress {
		options["key"] = "X-Key"
	}
	maps.Copy(options, l.Values) // Go has only functions
	maps.Copy(options, l.Functions)
	for name, option := range options {
		read := func(r *http.Request) any {
			text, _ := option.(string)
			switch {
			case text == "throw":
				panic("the function failed")
			case strings.HasPrefix(text, "X-"):
				return r.Header.Get(text)
			}
			return option
		}
		switch name {
		case "key":
			cfg.Key = func(r *http.Request) client.Key {
				if parts, ok := option.([]string); ok {
					return parts
				}
				if l.Hashed {
					return client.Key{read(r).(string)}.Hashed()
				}
				return client.Key{fmt.Sprint(read(r))}
			}
		case "address":
			cfg.Address = func(r *http.Request) string { return read(r).(string) }
		case "plan":
			cfg.Plan = func(r *http.Request) string { return read(r).(string) }
		case "cost":
			cfg.Cost = func(r *http.Request) int64 { return int64(read(r).(int)) }
		case "quota":
			cfg.Quota = func(r *http.Request) client.Quota { return read(r).(client.Quota) }
		case "skip":
			cfg.Skip = func(r *http.Request) bool { return read(r) == "yes" }
		}
	}
	return cfg
}
