package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jatah-io/jatah/internal/wire"
)

const (
	// With 20% packet loss, all six pings of a contender fail in 2 of 1000 cases, so other members ping it too.
	pings         = 6
	pingInterval  = 150 * time.Millisecond
	indirectPings = 3 // members that ping a contender on our behalf
)

// claim makes this process the holder of its name, or fails with errNameTaken if another process of that name responds.
// A joining process is in no view yet, so a failure disturbs no member. claim calls free before each attempt.
func (c *Cluster) claim(ctx context.Context, free func()) error {
	for {
		contenders, highest := c.contenders()
		for _, r := range contenders {
			if c.respondsToPing(ctx, r) {
				return fmt.Errorf("%w: %q is held by the process at %s, give this node another name",
					errNameTaken, r.name, r.addr())
			}
		}
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("jatah: claiming the name: %w", err)
		}
		free()
		done := false
		c.setMeta(func(m *meta) {
			// A contender that appeared during the pings must be pinged too.
			contendersNow, highestNow := c.contendersLocked()
			if !subset(contendersNow, contenders) {
				return
			}
			if len(contendersNow) > 0 || m.State == joining {
				m.Claim = max(highest, highestNow) + 1
			}
			m.State = active
			done = true
		})
		if done {
			return nil
		}
	}
}

// contenders returns the live processes of this name that outrank this one, and the highest known claim on the name.
func (c *Cluster) contenders() ([]*peer, uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.contendersLocked()
}

func (c *Cluster) contendersLocked() (contenders []*peer, highest uint64) {
	highest = c.lost[c.cfg.Name].claim
	for _, p := range c.peers {
		if p.name != c.cfg.Name {
			continue
		}
		highest = max(highest, p.meta.Claim)
		if !p.left && p.meta.outranks(&c.meta) {
			contenders = append(contenders, p)
		}
	}
	return contenders, highest
}

func subset(a, b []*peer) bool {
	return !slices.ContainsFunc(a, func(p *peer) bool { return !slices.Contains(b, p) })
}

// respondsToPing reports whether a process is alive. Only that process responds to a ping for its wire name. Other
// members ping it too, in case only this node's link to it is broken.
func (c *Cluster) respondsToPing(ctx context.Context, r *peer) bool {
	if r.addr() == c.Addr() {
		return false // its port is ours now
	}
	// A firewall may refuse connections to a live contender, so give it a moment to respond to a ping anyway.
	dead := make(chan struct{})
	c.spawn(func() {
		if c.Dead(ctx, r.name, r.proc) && c.sleep(c.stragglerTimeout()/2) {
			close(dead)
		}
	})
	helpers := c.indirectPingers(r)
	results := make(chan bool, 1+len(helpers))
	c.spawn(func() { results <- c.ping(r.wire, r.addr().String()) })
	req := control{Op: opPing, Name: r.wire, Addr: r.addr().String()}
	wait, cancel := context.WithTimeout(ctx, (pings+2)*pingInterval+c.pingTimeout)
	defer cancel()
	for _, h := range helpers {
		ok := c.spawn(func() {
			resp, err := c.sendControl(wait, h, req)
			var got pingResponse
			if err == nil {
				err = wire.Unmarshal(resp, &got)
			}
			results <- err == nil && got.Alive
		})
		if !ok {
			results <- false
		}
	}
	for range 1 + len(helpers) {
		select {
		case yes := <-results:
			if yes {
				return true
			}
		case <-dead:
			return false
		case <-c.ctx.Done():
			return false
		}
	}
	return false
}

// indirectPingers picks a few other processes to ping r. They need not be members.
func (c *Cluster) indirectPingers(r *peer) []*peer {
	c.mu.Lock()
	defer c.mu.Unlock()
	var hs []*peer
	for _, p := range c.peers { // The order of a map is random enough.
		independent := p.name != r.name && p.addr() != r.addr()
		if independent && p.live() && len(hs) < indirectPings {
			hs = append(hs, p)
		}
	}
	return hs
}

// pingAddr adapts an address for memberlist's Ping.
type pingAddr string

func (a pingAddr) Network() string { return "udp" }
func (a pingAddr) String() string  { return string(a) }

// ping pings a process several times, and reports whether it responded.
func (c *Cluster) ping(wire, addr string) bool {
	results := make(chan bool, pings)
	tries := 0
	tick := time.NewTicker(pingInterval)
	defer tick.Stop()
	try := func() {
		tries++
		started := c.spawn(func() {
			_, err := c.ml.Ping(wire, pingAddr(addr))
			results <- err == nil
		})
		if !started {
			results <- false
		}
	}
	try()
	for failed := 0; failed < pings; {
		select {
		case ok := <-results:
			if ok {
				return true
			}
			failed++
		case <-tick.C:
			if tries < pings {
				try()
			}
		case <-c.ctx.Done():
			return false
		}
	}
	return false
}

// resolveNameConflict checks in the background whether a process that outranks this one is alive. If so, this node
// shuts down. If it has died undetected, this node publishes a higher claim. Only one check runs at a time.
func (c *Cluster) resolveNameConflict() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.resolvingName || c.meta.State != active {
		return
	}
	c.resolvingName = true
	c.spawn(func() {
		err := c.claim(c.ctx, func() {})
		if err == nil {
			c.broadcastMeta()
		}
		c.mu.Lock()
		c.resolvingName = false
		c.mu.Unlock()
		if err != nil && c.ctx.Err() == nil {
			c.fail(err)
			return
		}
		c.refreshView() // Another contender may have appeared meanwhile.
	})
}
