package main

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/test/kit/expect"
)

const ms = time.Millisecond

// runWith returns a run of five nodes that has measured the given stalls.
func runWith(stalls []span) *run {
	r := &run{o: Options{Log: func(string, ...any) {}, Nodes: 5}, load: newLoad(nil, nil), watch: new(watch)}
	r.load.stalls = stalls
	return r
}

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

// The owner admits the whole burst of 80, and another node, whose allowance is 10, admits more.
func TestAStallExcusesOnlySpentAllowances(t *testing.T) {
	const at = time.Second
	stall := span{at, at + 54*ms}
	for _, c := range []struct {
		name, mode, source string
		stalls             []span
		extra              int
		broken             bool
	}{
		{"a missed recall", "auto", "local", []span{stall}, 10, false},
		{"no stall", "auto", "local", nil, 2, true},
		{"a stall at another time", "auto", "local", []span{{0, 54 * ms}}, 2, true},
		{"more than the allowance, in a stall of two nodes", "auto", "local", []span{stall, stall}, 12, true},
		{"no allowance was spent", "auto", "owner", []span{stall}, 2, true},
		{"the limit has no allowance", "strict", "local", []span{stall}, 2, true},
	} {
		r, key := runWith(c.stalls), newTrack(rule{mode: c.mode, fallback: "share", rate: 40, burst: 80}, "k")
		for range 80 {
			key.add(new(node), at, at, client.Decision{OK: true, Cost: 1, Source: "owner"})
		}
		for range c.extra {
			key.add(new(node), at, at, client.Decision{OK: true, Cost: 1, Source: c.source})
		}
		r.checkTrack(key, nil)
		expect.Equal(t, c.name+": broken", len(r.broken) > 0, c.broken)
	}
}
