package main

import (
	"io"
	"testing"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestASoakTellsTheDenialHistoryFromALeak(t *testing.T) {
	const (
		mib  = 1 << 20
		leak = 35 << 10 // for each deployment; the smallest number of KiB that fails a node without denials
		keys = 150      // are denied in each deployment
		// A key is counted as 470 bytes. It takes about 330 of heap, and 224 while the map need not grow.
		counted, usual, least = keys * 470, keys * 330, keys * 224
	)
	for _, c := range []struct {
		name   string
		growth reading // for each deployment
		budget float64
		fails  bool
	}{
		{"the history", reading{keysDenied: keys, mHistory: counted, liveHeap: usual}, 448 * mib, false},
		{"as much growth without a history", reading{keysDenied: keys, liveHeap: usual}, 448 * mib, true},
		{"a leak", reading{liveHeap: leak}, 448 * mib, true},
		{"a leak beside the history",
			reading{keysDenied: keys, mHistory: counted, liveHeap: least + leak}, 448 * mib, true},
		{"a leak in the history", reading{mHistory: leak, liveHeap: leak}, 448 * mib, true},
		{"a leak in a history that grows anyway",
			reading{keysDenied: keys, mHistory: counted + leak, liveHeap: least + leak}, 448 * mib, true},
		{"a leak in another part of the budget",
			reading{keysDenied: keys, `jatah_memory_bytes{part="escrow"}`: leak, liveHeap: leak}, 448 * mib, true},
		{"a leak outside the heap",
			reading{keysDenied: keys, mHistory: counted, liveHeap: usual, mResident: 175 << 10}, 448 * mib, true},
		{"a history beyond its bound", reading{keysDenied: keys, mHistory: counted, liveHeap: usual}, 14 * mib, true},
	} {
		var readings []reading
		for i := range deployments {
			one := reading{liveHeap: 8 * mib, mResident: 48 * mib, mBudget: c.budget}
			for metric, growth := range c.growth {
				one[metric] += float64(i) * growth
			}
			readings = append(readings, one)
		}
		r := &run{o: Options{Log: t.Logf}, load: newLoad(nil, nil), readings: [][]reading{readings}}
		r.checkFlat()
		expect.Equal(t, c.name+" fails", len(r.broken) > 0, c.fails)
	}
}

func TestADeniedKeyCountsOnceForEachLimit(t *testing.T) {
	var s deniedKeys
	s.note("api", client.Key{"denied"}, client.Decision{})
	s.note("api", client.Key{"denied"}, client.Decision{})
	s.note("login", client.Key{"denied"}, client.Decision{})
	s.note("api", client.Key{"admitted"}, client.Decision{OK: true})
	s.note("api", client.Key{"undecided"}, client.Decision{Err: io.EOF})
	expect.Equal(t, "denied keys", s.count(), 2)
}
