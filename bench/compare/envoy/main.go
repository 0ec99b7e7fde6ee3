// Command envoy measures Jatah's rate limit service beside envoyproxy/ratelimit with Redis, and prints a Markdown
// table. Run it in its own directory, on Linux, with redis-server in PATH.
//
// The tests of this module send the same calls to both servers, and compare the answers.
// If envoyproxy/ratelimit cannot be downloaded, the command and the tests say so and run only Jatah.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"time"
)

func main() {
	rounds := flag.Int("rounds", 3, "how often each server has its turn")
	phase := flag.Duration("phase", 2*time.Second, "how long the full load lasts in a turn, and then the fixed rate")
	rate := flag.Int("rate", 2000, "the fixed rate, in calls a second")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := compare(ctx, *rounds, *phase, *rate)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "envoy:", err)
		os.Exit(1)
	}
}

// A target is a service, and what has been measured of it.
type target struct {
	name string
	service
	full, fixed tally
}

func compare(ctx context.Context, rounds int, phase time.Duration, rate int) error {
	if rounds < 1 || phase < 200*time.Millisecond || rate < 100 {
		return errors.New("give at least -rounds 1, -phase 200ms and -rate 100")
	}
	dir, err := os.MkdirTemp("", "jatah-envoy")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	s := setup{programs: dir, dir: dir}
	withPeer, err := build(ctx, dir)
	if err := errors.Join(err, s.writeRules(loadRules)); err != nil {
		return err
	}
	peer := &target{name: "envoyproxy/ratelimit and Redis", service: service{setup: s}}
	one := &target{name: "Jatah, one node", service: service{setup: s}}
	three := &target{name: "Jatah, three nodes", service: service{setup: s}}
	defer peer.stop()
	defer one.stop()
	defer three.stop()
	var targets []*target
	if withPeer {
		// With this cache, the peer denies a key that is over its limit without calling Redis.
		if err := peer.startWithRedis(ctx, "LOCAL_CACHE_SIZE_IN_BYTES=10000000"); err != nil {
			return err
		}
		targets = append(targets, peer)
	}
	if err := errors.Join(one.startJatah(ctx, 1, ""), three.startJatah(ctx, 3, "")); err != nil {
		return err
	}
	targets = append(targets, one, three)
	for range rounds {
		for _, t := range targets {
			if err := t.turn(ctx, phase, rate); err != nil {
				return fmt.Errorf("%s: %w", t.name, err)
			}
		}
	}
	printTable(targets, rate)
	return nil
}

// turn warms the service up, and measures both kinds of load.
func (t *target) turn(ctx context.Context, phase time.Duration, rate int) error {
	if err := t.fullLoad(ctx, new(tally), phase/8); err != nil {
		return err
	}
	if err := t.measure(&t.full, func() error { return t.fullLoad(ctx, &t.full, phase) }); err != nil {
		return err
	}
	time.Sleep(phase / 8) // the work that the full load has left must not count for the fixed rate
	return t.measure(&t.fixed, func() error { return t.fixedRate(ctx, &t.fixed, phase, rate) })
}

// printTable compares each target with the first.
func printTable(targets []*target, rate int) {
	fmt.Printf("%d cores, shared by the servers and the callers. The fixed rate is %d calls a second.\n\n",
		runtime.NumCPU(), rate)
	fmt.Println("| server | full load: calls per processor second | ratio | denied " +
		"| fixed rate: calls per processor second | p50 | p99 |")
	fmt.Println("|---|--:|--:|--:|--:|--:|--:|")
	for _, t := range targets {
		waits := slices.Sorted(slices.Values(t.fixed.waits))
		millis := func(percent int) float64 { return waits[len(waits)*percent/100].Seconds() * 1000 }
		ratio := t.full.perProcessorSecond() / targets[0].full.perProcessorSecond()
		denied := 100 * t.full.denied / len(t.full.waits)
		fmt.Printf("| %s | %.0f | %.1f | %d %% | %.0f | %.2f ms | %.2f ms |\n",
			t.name, t.full.perProcessorSecond(), ratio, denied, t.fixed.perProcessorSecond(), millis(50), millis(99))
	}
}
