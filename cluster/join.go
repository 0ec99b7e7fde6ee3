package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah/cluster/internal/transport"
)

const (
	// maxPushPulls bounds the streams that pushPullAll has open.
	maxPushPulls = 32
	// joinWait bounds how long Start waits while most seeds are silent.
	joinWait = 4 * time.Second
	// stragglerWait is how long Start waits for the last seeds and members, which may be dead.
	stragglerWait = 200 * time.Millisecond
)

// stragglerTimeout is stragglerWait, or more where nodes are far apart.
func (c *Cluster) stragglerTimeout() time.Duration {
	if c.cfg.Profile == WAN {
		return c.pingTimeout
	}
	return stragglerWait
}

// join contacts the seeds, exchanges states with the members, then claims the name.
func (c *Cluster) join(ctx context.Context) error {
	for _, l := range c.lookups {
		c.spawn(func() { c.lookupLoop(l) })
	}
	c.spawn(c.searchLoop)
	if err := c.awaitSeeds(ctx); err != nil {
		return err
	}
	// rivals sees the new processes at once. The view loop must see them too, so that this node can ask them to ping a
	// rival.
	c.refreshView()
	c.pushPullAll(ctx, c.stragglerTimeout())
	c.decideSeed()
	if c.events.Ring != nil {
		if err := c.events.Ring(c.cfg.Ring); err != nil {
			return err
		}
	}
	// A member decides keys for others, so it needs the register first.
	c.refreshView()
	c.catchUp(ctx)
	return c.claim(ctx, sync.OnceFunc(func() {
		if c.events.Joining != nil {
			c.events.Joining(c)
		}
	}))
}

// pushPullAll exchanges states with every known process, and with those that it learns of on the way.
// That is needed, because a process drops the packets of an unknown sender.
// Afterwards one packet from broadcastMeta changes each view, so all views change together.
//
// The seeds are included: two newcomers that contacted a seed at the same moment find each other that way.
// The call takes no longer than wait, because a member may be dead.
func (c *Cluster) pushPullAll(ctx context.Context, wait time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	contacted := map[netip.AddrPort]bool{c.Addr(): true}
	done := make(chan struct{}, maxPushPulls)
	running := 0
	for {
		for _, p := range c.livePeers() {
			if contacted[p.addr()] || running >= maxPushPulls {
				continue
			}
			started := c.spawn(func() {
				_ = c.pushPull(p.addr()) // The process may be dead. Gossip repairs any other failure.
				done <- struct{}{}
			})
			if started {
				contacted[p.addr()] = true
				running++
			}
		}
		if running == 0 {
			return
		}
		select {
		case <-done:
			running--
		case <-ctx.Done():
			return
		}
	}
}

// awaitSeeds waits until the search has tried all seeds. It stops waiting for slow seeds once a member or most hosts
// have answered. Silent seeds are not an error, but a seed with incompatible settings is.
func (c *Cluster) awaitSeeds(ctx context.Context) error {
	stragglerTimer := time.After(c.stragglerTimeout())
	joinTimer := time.After(joinWait)
	var stragglersLate, timedOut bool
	for {
		s := c.seedResults()
		if errors.Is(s.err, ErrMismatch) {
			return s.err
		}
		if timedOut || s.complete(stragglersLate) {
			if s.met {
				return nil
			}
			if s.err == nil && s.missed > 0 {
				c.log.Warn("cluster: no seed could be reached, starting alone and trying again", "seeds", s.missed)
			}
			return s.err
		}
		select {
		case <-c.progress:
		case <-stragglerTimer:
			stragglersLate = true
		case <-joinTimer:
			timedOut = true
		case <-ctx.Done():
			return fmt.Errorf("jatah: joining: %w", ctx.Err())
		}
	}
}

// seedResults says how far the search has come.
type seedResults struct {
	waiting    bool  // for a first look-up or probe
	exchanging bool  // with a seed that has answered
	met        bool  // another process is known
	enough     bool  // a member is known, or most hosts have answered or refused
	missed     int   // seeds that have not answered
	err        error // ErrMismatch, else ErrSecret, if a seed says so
}

// complete reports whether Start can go on. stragglersLate says that slow seeds have had their time.
func (s seedResults) complete(stragglersLate bool) bool {
	switch {
	case s.exchanging:
		return false
	case s.waiting:
		return stragglersLate && s.enough
	}
	return true
}

func (c *Cluster) seedResults() seedResults {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := seedResults{met: len(c.peers) > 0, enough: c.seedQuorum()}
	for _, p := range c.peers {
		if p.live() && p.meta.State == active {
			s.enough = true
		}
	}
	for _, l := range c.lookups {
		s.waiting = s.waiting || l.asOf.IsZero()
	}
	for _, a := range c.seedAddrs() {
		pl := c.endpointAt(a)
		if pl.outcome == transport.Untried {
			s.waiting = true
			s.exchanging = s.exchanging || pl.exchanges > 0
		}
		if pl.outcome != transport.Answered {
			s.missed++
		}
		switch {
		case errors.Is(pl.err, ErrMismatch):
			s.err = pl.err
		case errors.Is(pl.err, ErrSecret) && s.err == nil:
			s.err = pl.err
		}
	}
	return s
}

// pushPull exchanges states with the process at an address. memberlist calls that a push/pull.
func (c *Cluster) pushPull(a netip.AddrPort) error {
	_, err := c.ml.Join([]string{a.String()})
	switch {
	case err == nil:
		return nil
	case failedToDecrypt(err):
		return fmt.Errorf("%w: seed %s has another secret or none; give this node the secret that the others use",
			ErrSecret, a)
	}
	return fmt.Errorf("jatah: %s: %w", a, err)
}

// failedToDecrypt reports whether memberlist's Join has failed because the two sides have no secret in common.
// The text is the only source: memberlist decrypts the stream itself, and Join formats its causes with %v.
// TestSecretsMustAgree fails if memberlist changes these words.
func failedToDecrypt(err error) bool {
	text := err.Error()
	return strings.Contains(text, "encrypt") || strings.Contains(text, "decrypt")
}

// joinAttempt is a running exchange with a process that a probe has found. memberlist's Join keeps only the text of
// an error of NotifyMerge, so NotifyMerge leaves the error itself here.
type joinAttempt struct {
	addr    netip.AddrPort
	proc    uint64 // 0 if the process has not named itself
	refusal error  // guarded by Cluster.mu; wraps ErrMismatch
}

// isWith reports whether n is the process at the other end. That process may advertise another address than addr.
func (j *joinAttempt) isWith(n *memberlist.Node) bool {
	if j.proc == 0 {
		return n.Address() == j.addr.String()
	}
	_, m, err := decodeMeta(n.Name, n.Meta)
	return err == nil && process(m.Incarnation) == j.proc
}

// noteRefusal tells the running attempts to join one of these nodes why this node does not merge with them.
func (c *Cluster) noteRefusal(nodes []*memberlist.Node, refusal error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for attempt := range c.attempts {
		if slices.ContainsFunc(nodes, attempt.isWith) {
			attempt.refusal = refusal
		}
	}
}
