package workload

import (
	"flag"
	"fmt"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
)

var tracesDir = flag.String("traces", "", "let TestCostOfSlowQuotas play the traces in this `folder`")

// TestCostOfSlowQuotas is a benchmark, and a test only because it needs virtual time. It logs the CPU time of a whole
// fleet from its start on. That includes this package's own work, and no system calls for packets. Run it with
// -v -cpu 1 -traces DIR.
func TestCostOfSlowQuotas(t *testing.T) {
	if *tracesDir == "" {
		t.Skip("needs -traces")
	}
	traces, err := Read(*tracesDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		name string
		Workload
	}{
		{"cold", Customers}, {"steady", SteadyCustomers}, {"daily", DailyCustomers}, {"web", QuarterHour},
		{"thousand", Workload{limits: QuarterHour.limits, traffic: Botnet(1).traffic}},
		{"million", Workload{limits: QuarterHour.limits, traffic: Botnet(1000).traffic}},
	} {
		for _, f := range []Fleet{{0, 5}, {3, 10}, {3, 50}} {
			t.Run(fmt.Sprint(row.name, "/", f.Instances), func(t *testing.T) {
				runtime.GC()
				before := cpuTime(t)
				got := row.Play(t, traces, f, jatah.Auto, Span)
				t.Logf("%s, %v: CPU %.2f s, memory %.1f MB, %.1f%% wait, %.2f packets, %.0f bytes, %d guessed, %d failed",
					row.name, f, (cpuTime(t) - before).Seconds(), float64(got.Memory)/1e6, got.Ordinary.Percent(), got.Packets,
					got.Bytes, got.Guessed, got.Failed)
			})
		}
	}
}

func cpuTime(t *testing.T) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		t.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
