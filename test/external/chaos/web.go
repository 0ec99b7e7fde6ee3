package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"
)

// errUnused marks the failure of the first request on an old connection. net/http sometimes dials a connection that it
// does not need yet. The server may close it just when it is used, which is no fault of the node.
var errUnused = errors.New("chaos: over a connection that was never used before")

// web marks errors of connections that were never used.
type web struct {
	*http.Transport
	young time.Duration // from this age on, a connection that has read nothing counts as never used
}

// newWeb makes one that dials by a function.
func newWeb(dial func(context.Context, string, string) (net.Conn, error)) web {
	return web{young: tryTimeout,
		Transport: &http.Transport{DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := dial(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			return &wire{Conn: conn, born: time.Now()}, nil
		}}}
}

// wire is a connection that knows whether something came over it.
type wire struct {
	net.Conn
	born time.Time
	read atomic.Bool
}

func (w *wire) Read(b []byte) (int, error) {
	n, err := w.Conn.Read(b)
	if n > 0 {
		w.read.Store(true)
	}
	return n, err
}

func (w web) RoundTrip(r *http.Request) (*http.Response, error) {
	var got httptrace.GotConnInfo
	var gotAt time.Time
	trace := &httptrace.ClientTrace{GotConn: func(i httptrace.GotConnInfo) { got, gotAt = i, time.Now() }}
	resp, err := w.Transport.RoundTrip(r.WithContext(httptrace.WithClientTrace(r.Context(), trace)))
	conn, connected := got.Conn.(*wire)
	if err == nil || !connected {
		return resp, err
	}
	old := gotAt.Sub(conn.born) >= w.young // the wait for the answer does not count
	if old && !conn.read.Load() {
		err = fmt.Errorf("%w: %w", errUnused, err)
	}
	return resp, err
}
