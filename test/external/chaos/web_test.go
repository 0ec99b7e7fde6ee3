package main

import (
	"bytes"
	"errors"
	"net"
	"net/http"
	"testing"
)

// A node that does not answer in time must be told from other failures, because a busy machine causes that.
func TestASilentNodeIsLate(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	c := &cluster{web: newWeb(new(net.Dialer).DialContext)}
	n := &node{dir: t.TempDir(), http: ln.Addr().String()}
	if err := c.prepare(n); err != nil {
		t.Fatal(err)
	}
	err = n.client.Limiter("api").Take(t.Context(), walkKey(0), 1).Err
	if kind := kindOf(err); kind != late {
		t.Errorf("%v, of kind %s", err, kind)
	}
}

// A broken connection is excused only if it was unused for a long time.
func TestABrokenConnectionIsTheServersDoing(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			conn.Read(make([]byte, 1))
			conn.Close()
		}
	}()
	w := newWeb(new(net.Dialer).DialContext)
	try := func() error {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+ln.Addr().String(),
			bytes.NewReader([]byte("x")))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := w.RoundTrip(req)
		if err == nil {
			resp.Body.Close()
		}
		return err
	}
	if err := try(); kindOf(err) != "connection broken" {
		t.Errorf("new connection: got %v of kind %q, want a broken connection", err, kindOf(err))
	}

	// A failure on an old, unused connection may be no fault of the node.
	w = newWeb(new(net.Dialer).DialContext)
	w.young = 0
	if err := try(); !errors.Is(err, errUnused) || kindOf(err) != unused {
		t.Errorf("%v, of kind %s, of a connection that is older than any request", err, kindOf(err))
	}
}
