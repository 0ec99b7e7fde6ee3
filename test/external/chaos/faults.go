package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/checker"
	"github.com/jatah-io/jatah/internal/testkit/launch"
	"github.com/jatah-io/jatah/internal/testkit/netlab"
)

// injector injects the faults. Its methods return an error if a guarantee is violated or the run cannot continue.
type injector struct {
	c        *cluster
	load     *load
	watch    *watch
	injected span // from the start of the first injection to the end of the last
	note     func(format string, a ...any)
}

// do executes a step and returns when the fault is over; the cluster may still have to recover.
func (b *injector) do(ctx context.Context, s Step) error {
	victims := make([]*node, len(s.Nodes))
	for i, n := range s.Nodes {
		victims[i] = b.c.nodes[n]
	}
	switch s.Kind {
	case Kill:
		return b.kill(ctx, victims[0], s.For)
	case Replace, Preempt:
		return b.replace(ctx, victims, s)
	case Pause:
		return b.pause(ctx, victims[0], s.For)
	case Stutter:
		err := b.pause(ctx, victims[0], s.For)
		for range stutters - 1 {
			pause(ctx, s.For)
			err = errors.Join(err, b.pause(ctx, victims[0], s.For))
		}
		return err
	case Throttle:
		return b.throttle(ctx, victims[0], s.For)
	case Isolate, OneWay, Halves, Corner, Loss, NoUDP:
		return b.cut(ctx, s.For, b.drops(s))
	case Restart:
		return b.restart(ctx, victims[0])
	case Rolling:
		return b.rolling(ctx)
	case Blackout:
		return b.blackout(ctx, s)
	case Join, Gone:
		return b.visit(ctx, s)
	case Disk:
		return b.disk(ctx, victims[0], s.For)
	case Files:
		return b.files(ctx, victims[0], s.For)
	case Clock:
		return b.clock(ctx, victims[0], s)
	case Reload:
		return b.reload(ctx)
	case Limits:
		return b.limits(ctx, s)
	case Keys:
		return b.keys(ctx, s)
	}
	return fmt.Errorf("%w: %q", ErrKind, s.Kind)
}

// inject injects a fault that may take an owner away, and notes when.
func (b *injector) inject(fault func() error) error {
	if b.injected.from == 0 {
		b.injected.from = b.load.now()
	}
	err := fault()
	b.injected.to = b.load.now()
	return err
}

// each calls f for all nodes at once.
func each(nodes []*node, f func(*node) error) error {
	failed := make([]error, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		all.Go(func() { failed[i] = f(n) })
	}
	all.Wait()
	return errors.Join(failed...)
}

// replace kills nodes for good. Each successor has another name, another address and no state file.
func (b *injector) replace(ctx context.Context, nodes []*node, s Step) error {
	for _, n := range nodes {
		n.troubled.Add(1)
	}
	if err := b.inject(func() error { return each(nodes, (*node).kill) }); err != nil {
		return err
	}
	pause(ctx, s.For)
	for _, n := range nodes {
		n.member = fmt.Sprintf("%s-%d", n.name, s.Number)
		n.bind, n.spare = n.spare, n.bind
	}
	return each(nodes, func(n *node) error {
		files, err := filepath.Glob(filepath.Join(n.state(), "*"))
		for _, file := range files {
			err = errors.Join(err, os.RemoveAll(file))
		}
		return errors.Join(err, b.up(ctx, n))
	})
}

// up starts a node again, and ends its trouble when it is ready or has not become so in time.
func (b *injector) up(ctx context.Context, n *node) error {
	if err := b.c.launch(ctx, n); err != nil {
		return err
	}
	err := b.c.await(ctx, recoverTime, func() error {
		if err := n.died(); err != nil {
			return err
		}
		return n.client.Ready(ctx)
	})
	n.troubled.Add(-1)
	n.ready.Store(err == nil)
	return err
}

func (b *injector) kill(ctx context.Context, n *node, length time.Duration) error {
	n.troubled.Add(1)
	if err := b.inject(n.kill); err != nil {
		return err
	}
	pause(ctx, length)
	return b.up(ctx, n)
}

func (b *injector) pause(ctx context.Context, n *node, length time.Duration) error {
	p := n.running()
	n.troubled.Add(1)
	n.pausedUntil.Store(math.MaxInt64)
	if err := b.inject(func() error { return p.Signal(syscall.SIGSTOP) }); err != nil {
		return err
	}
	pause(ctx, length)
	err := p.Signal(syscall.SIGCONT)
	n.pausedUntil.Store(int64(b.load.now()))
	// Requests that were sent to the paused node may time out only now.
	time.AfterFunc(tryTimeout+500*time.Millisecond, func() { n.troubled.Add(-1) })
	return err
}

// throttle is no failure. The node must keep answering, and the checker excuses only a longer silence as a stall.
func (b *injector) throttle(ctx context.Context, n *node, length time.Duration) error {
	n.throttled.Store(true)
	defer n.throttled.Store(false)
	ctx, cancel := context.WithTimeout(ctx, length)
	defer cancel()
	return launch.Throttle(ctx, n.running(), throttleTime)
}

// drops are the packets that a step loses.
func (b *injector) drops(s Step) []netlab.Drop {
	others := func(of []int) (all []int) {
		for i := range b.c.nodes {
			if !slices.Contains(of, i+1) {
				all = append(all, i+1)
			}
		}
		return all
	}
	var lab []int // the lab counts from 1
	for _, n := range s.Nodes {
		lab = append(lab, n+1)
	}
	switch s.Kind {
	case OneWay:
		return []netlab.Drop{{From: lab[0], To: lab[1], Loss: 1}}
	case Corner:
		return netlab.Between(lab[:1], lab[1:], 1)
	case Loss:
		return b.c.lab.Everywhere(s.Loss)
	case NoUDP:
		all := b.c.lab.Everywhere(1)
		for i := range all {
			all[i].OnlyUDP = true
		}
		return all
	default:
		return netlab.Between(lab, others(lab), 1)
	}
}

func (b *injector) cut(ctx context.Context, length time.Duration, drops []netlab.Drop) error {
	err := b.inject(func() error {
		_, err := b.c.lab.Apply(drops...)
		return err
	})
	if err != nil {
		return err
	}
	pause(ctx, length)
	dropped, err := b.c.lab.Apply()
	b.note("%d packets dropped", dropped)
	if err == nil && dropped == 0 && length > 2*checker.Lease {
		return errors.New("chaos: the fault dropped no packet, so it has tested nothing")
	}
	return err
}

func (b *injector) restart(ctx context.Context, n *node) error {
	if err := b.stop(n); err != nil {
		return err
	}
	return b.up(ctx, n)
}

// stop shuts a node down gracefully.
func (b *injector) stop(n *node) error {
	n.troubled.Add(1)
	return n.stop()
}

func (b *injector) rolling(ctx context.Context) error {
	for _, n := range b.c.regular() {
		if err := b.restart(ctx, n); err != nil || ctx.Err() != nil {
			return err
		}
	}
	return nil
}

// blackout ends all nodes at once and starts them again.
func (b *injector) blackout(ctx context.Context, s Step) error {
	end := func(n *node) error {
		if s.Orderly {
			return b.stop(n)
		}
		n.troubled.Add(1)
		return n.kill()
	}
	err := b.inject(func() error { return each(b.c.regular(), end) })
	pause(ctx, s.For)
	return errors.Join(err, each(b.c.regular(), func(n *node) error { return b.up(ctx, n) }))
}

// visit adds a node for a while, and then stops it gracefully or kills it permanently.
func (b *injector) visit(ctx context.Context, s Step) error {
	n := b.c.guest()
	n.troubled.Add(1)
	if err := b.up(ctx, n); err != nil {
		return err
	}
	pause(ctx, s.For)
	// Requests that were under way at its end may fail a moment later.
	defer time.AfterFunc(tryTimeout, func() { n.troubled.Add(-1) })
	if s.Kind == Join {
		return b.stop(n)
	}
	n.troubled.Add(1)
	return b.inject(n.kill)
}

// disk fills the disk of a node, and then publishes and removes a limit there to force a write.
func (b *injector) disk(ctx context.Context, n *node, length time.Duration) error {
	free, err := fillDisk(n.state())
	if err != nil {
		return err
	}
	end := time.Now().Add(length)
	var said []error
	for i := 0; time.Now().Before(end) && ctx.Err() == nil; i++ {
		err := n.client.Publish(ctx, client.Limit{Name: "full-disk", Rate: fmt.Sprintf("%d/s", i+1)})
		said = append(said, err)
		pause(ctx, 500*time.Millisecond)
	}
	if err := free(); err != nil {
		return err
	}
	if err := errors.Join(said...); err != nil {
		b.note("with a full disk limits were rejected: %v", said[len(said)-1])
	}
	// It writes again when it can.
	return b.c.await(ctx, recoverTime, func() error {
		if err := n.client.Publish(ctx, client.Limit{Name: "full-disk", Rate: "1/s"}); err != nil {
			return err
		}
		return n.client.Unpublish(ctx, "full-disk")
	})
}

// files lets a node open few files more and opens connections to it until it has no more.
func (b *injector) files(ctx context.Context, n *node, length time.Duration) error {
	const more = 8
	undo, err := limitFiles(n.running().PID(), more)
	if err != nil {
		return err
	}
	n.troubled.Add(1)
	var open []net.Conn
	for range 4 * more {
		ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		if conn, err := b.c.web.DialContext(ctx, "tcp", n.http); err == nil {
			open = append(open, conn)
		}
		cancel()
	}
	pause(ctx, length)
	for _, conn := range open {
		_ = conn.Close()
	}
	err = undo()
	time.AfterFunc(tryTimeout+500*time.Millisecond, func() { n.troubled.Add(-1) })
	return err
}

// reload changes a limit in all files, starting with an invalid value that must be rejected.
func (b *injector) reload(ctx context.Context) error {
	rate := b.c.churn
	b.c.churn = -1 // which no rate may be
	before := make([]float64, len(b.c.nodes))
	for _, n := range b.c.regular() {
		var err error
		if before[n.index], err = b.watch.value(ctx, n, mRejected); err != nil {
			return err
		}
		if err := b.c.write(n); err != nil {
			return err
		}
	}
	var broken []error
	for _, n := range b.c.regular() {
		broken = append(broken, b.c.await(ctx, changeTime, func() error {
			rejected, err := b.watch.value(ctx, n, mRejected)
			if err != nil || rejected <= before[n.index] {
				return errors.Join(err, fmt.Errorf("%s has not rejected an invalid file", n.name))
			}
			return nil
		}))
	}
	b.c.churn = rate%1000 + 1
	for _, n := range b.c.nodes { // that of the guest too, for when it comes
		if err := b.c.write(n); err != nil {
			return err
		}
		if p := n.running(); p != nil && n.index%2 == 0 { // the others notice by themselves
			if err := p.Signal(syscall.SIGHUP); err != nil {
				return err
			}
		}
	}
	want := fmt.Sprintf("%d/s", b.c.churn)
	for _, n := range b.c.regular() {
		broken = append(broken, b.c.await(ctx, changeTime, func() error { return hasRate(ctx, n, churnLimit, want) }))
	}
	return errors.Join(broken...)
}

func hasRate(ctx context.Context, n *node, name, want string) error {
	l, err := n.client.Limiter(name).Limit(ctx)
	if err == nil && l.Rate != want {
		err = fmt.Errorf("chaos: %s has %s with %s, not %s", n.name, name, l.Rate, want)
	}
	return err
}

// limits defines a limit at one node, changes it at another and removes it at a third, each time until all agree.
func (b *injector) limits(ctx context.Context, s Step) error {
	name := fmt.Sprintf("sent-%d", s.Number)
	all := b.c.regular()
	at := func(i int) *node { return all[(s.Number+i)%len(all)] }
	for i, rate := range []string{"7/s", "9/s"} {
		if err := at(i).client.Publish(ctx, client.Limit{Name: name, Rate: rate}); err != nil {
			return err
		}
		for _, n := range all {
			if err := b.c.await(ctx, changeTime, func() error { return hasRate(ctx, n, name, rate) }); err != nil {
				return err
			}
			if err := n.client.Limiter(name).Take(ctx, client.Key{"k"}, 1).Err; err != nil {
				return err
			}
		}
	}
	if err := at(2).client.Unpublish(ctx, name); err != nil {
		return err
	}
	for _, n := range all {
		err := b.c.await(ctx, changeTime, func() error {
			if _, err := n.client.Limiter(name).Limit(ctx); !errors.Is(err, client.ErrUnknownLimit) {
				return errors.Join(err, fmt.Errorf("chaos: %s still has the limit %s", n.name, name))
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// keys takes from keys that nobody has seen, at all nodes.
func (b *injector) keys(ctx context.Context, s Step) error {
	end := time.Now().Add(s.For)
	requests := make([]client.Request, 500)
	for n := 0; time.Now().Before(end) && ctx.Err() == nil; n++ {
		at := b.c.regular()[n%b.c.size]
		flood := at.client.Limiter(floodLimit)
		for i := range requests {
			requests[i] = client.Request{
				Limiter: flood, Key: client.Key{fmt.Sprintf("%d-%d-%d", s.Number, n, i)}, Cost: 1,
			}
		}
		for _, r := range at.client.Batch(ctx, requests) {
			if r.Err != nil {
				b.load.failed(ctx, at, false, r.Err)
			}
		}
		b.load.decisions.Add(int64(len(requests)))
		pause(ctx, 20*time.Millisecond)
	}
	return nil
}
