package main

import (
	"testing"

	"github.com/jatah-io/jatah/bench/compare/distributed"
	"github.com/jatah-io/jatah/bench/compare/local"
	"github.com/jatah-io/jatah/bench/compare/report"
)

func TestSuitesMeasureGubernator(t *testing.T) {
	if testing.Short() {
		t.Skip("starts servers; leave out -short to run it")
	}
	behaviors := []string{"gubernator", "gubernator no batching", "gubernator GLOBAL"}
	for _, c := range []struct {
		suite      report.Suite
		name, unit string
		peers      []string
	}{
		{local.Suite(), "keys=1/result=allowed/goroutines=1", "ns/op", []string{"gubernator"}},
		{distributed.Speed(), "decisions callers=64", "decisions/s", behaviors},
	} {
		t.Run(c.suite.Name, func(t *testing.T) {
			o := report.Options{Short: true, Rounds: 1, Dir: t.TempDir(), Log: t.Logf, Gubernator: adapter{}}
			set, err := c.suite.Measure(t.Context(), o)
			if err != nil {
				t.Fatal(err)
			}
			for _, peer := range c.peers {
				if got, ok := set.Median(c.name, c.unit, peer); !ok || got <= 0 {
					t.Errorf("%s, %s: %v %s, want a positive result", peer, c.name, got, c.unit)
				}
			}
		})
	}
}
