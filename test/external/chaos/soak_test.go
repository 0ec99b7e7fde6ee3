package main

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestASoakFailsUnlessEachSurvivorLevelsOff(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		name, metric string
		readings     int
		value        func(deployment int) int
		fails        bool
	}{
		{"growth in the warm-up", liveHeap, deployments, func(i int) int { return min(i, warmUp) * mib }, false},
		{"a spike at the end", mRoutines, deployments, func(i int) int { return 50 + 100*((i+1)/deployments) }, false},
		{"50 KiB for each deployment", liveHeap, deployments, func(i int) int { return 8*mib + i*50<<10 }, true},
		{"growth outside the heap", mResident, deployments, func(i int) int { return 50*mib + i*mib/4 }, true},
		{"a goroutine for each deployment", mRoutines, deployments, func(i int) int { return 50 + i }, true},
		{"a file for each deployment", mFiles, deployments, func(i int) int { return 20 + i }, true},
		{"a run that ends early", liveHeap, deployments - 1, func(int) int { return mib }, true},
	} {
		var large, small []reading
		for i := range c.readings {
			large = append(large, reading{c.metric: 1000 * mib}) // would hide the other node in a sum
			small = append(small, reading{c.metric: float64(c.value(i))})
		}
		r := &run{o: Options{Log: t.Logf}, load: newLoad(nil, nil), readings: [][]reading{large, small}}
		r.checkFlat()
		expect.Equal(t, c.name+" fails", len(r.broken) > 0, c.fails)
	}
}
