// Package demo implements "jatah demo". It runs three server processes through normal load, a rolling restart, a crash
// and an operator's intervention, and checks what it measures against the documented guarantees.
package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/lib/proc"
)

// ErrBroken is returned by Run if a measurement violates a guarantee.
var ErrBroken = errors.New("a promise was broken")

// Options configures Run.
type Options struct {
	Executable string    // the jatah binary
	Environ    []string  // the environment of its processes
	Out        io.Writer // receives plain lines of at most 80 columns
	Keep       bool      // keep the cluster running after the story, until the context ends
}

const (
	users  = 100
	abuser = "mallory"

	apiBurst     = 100
	apiRate      = apiBurst / 60.0 // per second
	apiAllowance = apiBurst / 2 / (size - 1)
	dailyQuota   = 500
)

var limits = []string{
	fmt.Sprintf("api=%d/min", apiBurst),
	fmt.Sprintf("daily=%d/d", dailyQuota),
	"total=100/s",
	"tenant=100/s,guaranteed=10/s,parent=total",
}

// traffic returns the ordinary users, the abuser and the given callers.
func traffic(more ...caller) []caller {
	for i := range users {
		more = append(more, caller{"users", "api", fmt.Sprint("user", i+1), 1})
	}
	return append(more, caller{abuser, "api", abuser, 50})
}

// A story is one run of the demo.
type story struct {
	Options
	cluster
	verdict
	goos  string   // the operating system, as in runtime.GOOS
	abuse []record // the abuser's requests in all acts so far
}

// Run tells the story. It fails if a promise is broken, a node does not start, or ctx ends before the story does.
// All processes are gone when it returns.
func Run(ctx context.Context, o Options) error {
	dir, err := os.MkdirTemp("", "jatah-demo-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }() // leftover logs do not spoil the demo
	s := &story{Options: o, verdict: verdict{out: o.Out}, goos: runtime.GOOS}
	s.say("Starting three \"jatah serve\" processes. There is no database.")
	defer s.close()
	err = s.start(ctx, o, dir)
	for _, act := range []func(context.Context) error{s.open, s.normal, s.rollingRestart, s.kill, s.intervene} {
		if err == nil {
			err = act(ctx)
		}
	}
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	if err != nil {
		return err
	}
	err = s.conclude()
	if o.Keep {
		s.keep(ctx)
	} else {
		s.say("To explore the cluster and its dashboard: jatah demo --keep")
	}
	return err
}

func (s *story) open(ctx context.Context) error {
	dashboard := s.nodes[0].url() + "/"
	if err := proc.HTTPReady(dashboard)(ctx); err != nil {
		return err
	}
	s.say("Dashboard: %s", dashboard)
	return nil
}

// play runs the load of one act, and notes its stalls. If the act crashes a node, timeouts are expected.
func (s *story) play(
	ctx context.Context, callers []caller, crashes bool, during func() error,
) (map[string][]record, error) {
	before, err := s.counters(ctx, timeoutsTotal, pausesTotal)
	if err != nil {
		return nil, err
	}
	records, err := s.load(ctx, callers, during)
	if err != nil {
		return nil, err
	}
	after, err := s.counters(ctx, timeoutsTotal, pausesTotal)
	if err != nil {
		return nil, err
	}
	seen := stalls{pauses: after[pausesTotal] - before[pausesTotal]}
	if !crashes {
		// Each count misses some: an unresponsive owner gets no forwards, and a timeout need not decide a request.
		for _, group := range records {
			seen.timeouts += count(group).fallbacks
		}
		seen.timeouts = max(seen.timeouts, after[timeoutsTotal]-before[timeoutsTotal])
	}
	s.stalls = stalls{}
	s.noteStalls(seen)
	s.abuse = append(s.abuse, records[abuser]...)
	return records, nil
}

func (s *story) normal(ctx context.Context) error {
	s.say("\n1. A normal day")
	s.say("  The limit is %d/min per user. %d users send 60/min each, to all nodes in", apiBurst, users)
	s.say("  turn. After 3 s an abuser, %s, joins in with up to 3,000/min.", abuser)
	var calm map[string]int
	var abuse map[string][]record
	records, err := s.play(ctx, traffic()[:users], false, func() (err error) {
		if err := chans.SleepContext(ctx, 3*time.Second); err != nil {
			return err
		}
		if calm, err = s.counters(ctx, waitedTotal, decisionsTotal); err != nil {
			return err
		}
		abuse, err = s.load(ctx, traffic()[users:], func() error { return chans.SleepContext(ctx, 5*time.Second) })
		return err
	})
	if err != nil {
		return err
	}
	s.abuse = abuse[abuser]
	s.noteStalls(stalls{timeouts: count(s.abuse).fallbacks})
	all, err := s.counters(ctx, waitedTotal, decisionsTotal)
	if err != nil {
		return err
	}
	milliseconds := func(r record) float64 { return 1000 * (r.Done - r.Sent).Seconds() }
	latencies := convert.All(slices.Concat(records["users"], s.abuse), milliseconds)
	if len(latencies) == 0 {
		return errors.New("this machine was too busy to send a request")
	}
	slices.Sort(latencies)
	local := func(n map[string]int) string {
		return fmt.Sprintf("%.1f%% of %d", 100-100*float64(n[waitedTotal])/float64(n[decisionsTotal]), n[decisionsTotal])
	}
	s.show("local decisions", "%s did not wait for another node", local(calm))
	s.show("with the abuser", "%s (a key near its limit must wait)", local(all))
	s.show("latency", "median %.2f ms, p99 %.2f ms", latencies[len(latencies)/2], latencies[len(latencies)*99/100])
	s.show("", "(all requests, including an HTTP round trip)")
	s.served("users", count(records["users"]))
	s.limited(s.abuse, 0)
	return nil
}

func (s *story) rollingRestart(ctx context.Context) error {
	s.say("\n2. A rolling restart under load")
	if s.goos == "windows" {
		s.say("  Skipped: a node hands off its keys on SIGTERM, which the demo cannot send on")
		s.say("  Windows. It could only kill the node, and the next act shows that.")
		return nil
	}
	s.say("  Meanwhile a customer spends a quota of %d a day. Nothing is saved to disk.", dailyQuota)
	records, err := s.play(ctx, traffic(caller{"daily", "daily", "acme", 20}), false, func() error {
		for _, n := range s.nodes {
			if err := chans.SleepContext(ctx, time.Second); err != nil {
				return err
			}
			began := time.Now()
			if err := s.restart(ctx, n); err != nil {
				return err
			}
			s.say("  %s handed off its keys, restarted and was ready in %.1f s.", n.name, time.Since(began).Seconds())
		}
		return nil
	})
	if err != nil {
		return err
	}
	during := count(records["daily"])
	// Use up the quota. A denial by a fallback does not show that it has run out.
	var rest []record
	for i := range 20 * dailyQuota {
		r := s.take(ctx, "daily", "acme", i)
		if r.Err != nil {
			return r.Err
		}
		rest = append(rest, r)
		if !r.OK && !r.byFallback() {
			break
		}
	}
	after := count(rest)
	s.noteStalls(stalls{timeouts: after.fallbacks})
	s.served("users", count(records["users"]))
	if after.admitted > 0 && during.denied+during.failed > 0 { // the customer was turned away with quota left
		s.served("customer", during)
	}
	s.exact(during.admitted, after.admitted)
	s.limited(s.abuse, 0)
	return nil
}

func (s *story) kill(ctx context.Context) error {
	s.say("\n3. A crash")
	var state client.State
	peek := func(ctx context.Context, n *node) (err error) {
		state, err = n.client.Limiter("api").Peek(ctx, client.Key{abuser})
		return err
	}
	first := s.nodes[0]
	if err := first.process.WaitReady(ctx, func(ctx context.Context) error { return peek(ctx, first) }); err != nil {
		return err
	}
	i := slices.IndexFunc(s.nodes, func(n *node) bool { return n.name == state.Owner })
	if i < 0 {
		return fmt.Errorf("the owner of %s is the unknown node %q", abuser, state.Owner)
	}
	victim, survivor := s.nodes[i], s.nodes[(i+1)%size]
	var failover time.Duration
	whileDown := func() error {
		began := time.Now()
		s.say("  $ kill -9 %d    # %s, which owns %s's counter", victim.process.PID(), victim.name, abuser)
		err := survivor.process.WaitReady(ctx, func(ctx context.Context) error {
			if err := peek(ctx, survivor); err != nil || state.Owner != victim.name {
				return err
			}
			return errors.New("the key has no new owner")
		})
		if err != nil {
			return err
		}
		failover = time.Since(began)
		s.say("  %s took over after %.1f s. Two nodes carry the load.", state.Owner, failover.Seconds())
		return chans.SleepContext(ctx, 3*time.Second)
	}
	records, err := s.play(ctx, traffic(), true, func() error {
		if err := chans.SleepContext(ctx, time.Second); err != nil {
			return err
		}
		if err := s.crash(ctx, victim, whileDown); err != nil {
			return err
		}
		s.say("  %s was started again and has rejoined.", victim.name)
		return chans.SleepContext(ctx, time.Second)
	})
	if err != nil {
		return err
	}
	refill := int(apiRate * failover.Seconds())
	s.served("users", count(records["users"]))
	s.limited(s.abuse, apiBurst+apiAllowance+refill)
	s.show("", "bound = burst %d + allowance %d + refill %d", apiBurst, apiAllowance, refill)
	return nil
}

func (s *story) intervene(ctx context.Context) error {
	s.say("\n4. Blocking the abuser, and protecting a quiet tenant")
	args := []string{"block", "api", abuser, "--for", "1h", "--addr", s.nodes[0].url()}
	s.say("  $ jatah %s", strings.Join(args, " "))
	began := time.Now()
	cmd := exec.CommandContext(ctx, s.Executable, args...)
	cmd.Env = s.Environ
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("jatah block: %w: %s", err, out)
	}
	for _, n := range s.nodes {
		err := n.process.WaitReady(ctx, func(ctx context.Context) error {
			if d := n.client.Limiter("api").Take(ctx, client.Key{abuser}, 1); !d.Blocked {
				return errors.Join(errors.New("the block has not arrived"), d.Err)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	s.say("  All three nodes enforce the block after %d ms.", time.Since(began).Milliseconds())
	s.say("  Two tenants share a total of 100/s, and each is guaranteed 10/s. A greedy")
	s.say("  one floods the total while a quiet one sends 10/s.")
	greedy := caller{"greedy", "tenant", "greedy", 100}
	callers := traffic(greedy, greedy, greedy, greedy, caller{"quiet", "tenant", "quiet", 10})
	records, err := s.play(ctx, callers, false, func() error { return chans.SleepContext(ctx, 5*time.Second) })
	if err != nil {
		return err
	}
	flood := count(records["greedy"])
	s.blocked(count(records[abuser]))
	s.served("users", count(records["users"]))
	s.show("greedy tenant", "%d of %d allowed", flood.admitted, flood.sent)
	s.guaranteed(count(records["quiet"]))
	return nil
}

// keep sends light traffic for the dashboard until ctx ends.
func (s *story) keep(ctx context.Context) {
	url := s.nodes[0].url()
	s.say("\nThe cluster runs until you press Ctrl-C. Open %s/ or try:", url)
	s.say("  export JATAH_ADDR=%s", url)
	s.say("  jatah top")
	s.say("  jatah explain %s", abuser)
	s.say("  jatah unblock api %s", abuser)
	s.say("  jatah take api you")
	s.say("  jatah cluster")
	callers := slices.Concat(traffic()[:users/5], []caller{{abuser, "api", abuser, 10}})
	for ctx.Err() == nil { // in rounds, so that the records do not pile up
		_, _ = s.load(ctx, callers, func() error { return chans.SleepContext(ctx, time.Minute) })
	}
}
