package main

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

const ms = time.Millisecond

func TestPingsMeasureStalls(t *testing.T) {
	for _, c := range []struct {
		name        string
		silent      span
		pausedUntil time.Duration
		want        []span
	}{
		{"a short delay", span{ms, 20 * ms}, 0, nil},
		{"a stall that begins between two pings", span{ms, 26 * ms}, 0, []span{{0, 26 * ms}}},
		{"an injected pause", span{ms, 500 * ms}, 500 * ms, nil},
		{"a stall after that pause", span{ms, 554 * ms}, 500 * ms, []span{{500 * ms, 554 * ms}}},
	} {
		synctest.Test(t, func(t *testing.T) {
			l, n := newLoad(nil, nil), new(node)
			n.pausedUntil.Store(int64(c.pausedUntil))
			ours, theirs := net.Pipe()
			go func() {
				defer theirs.Close()
				for range 3 {
					_, _ = http.ReadRequest(bufio.NewReader(theirs))
					if l.now() >= c.silent.from {
						time.Sleep(c.silent.to - l.now())
					}
					_, _ = io.WriteString(theirs, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
				}
				time.Sleep(time.Second) // a node that never answers again has ended, and not stalled
			}()
			l.ping(t.Context(), n, ours)
			expect.Equal(t, c.name, l.stalls, c.want)
		})
	}
}
