package client

import (
	"maps"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/internal/lib/keys"
	"github.com/jatah-io/jatah/ring"
)

// A take of some limits needs the key's owner, and costs a third as much if the client sends it there. So each address
// has a lane: a batcher that sends only on streams, and hands its takes back at the first sign of trouble. The takes of
// other limits are better off in whole batches at one node, which decides them from its allowances.

const (
	// lanePatience divides Config.Timeout to get the longest wait of a take in a lane.
	lanePatience = 20
	// maxRouted bounds the limits whose takes go to their owners. A caller can name any number of inline limits.
	maxRouted = 256
)

// A laneError is the failure of a take that has gone only to its owner. It says nothing about the other nodes.
type laneError struct{ error }

func (e laneError) Unwrap() error { return e.error }

// routedLimits has the limits that need the owner. It is safe for concurrent use.
type routedLimits struct {
	// names maps a limit, as callers name it, to the name that nodes hash. The map never changes, and may be nil.
	names atomic.Pointer[map[string]string]
}

func (r *routedLimits) find(limit string) (hashed string, ok bool) {
	if names := r.names.Load(); names != nil {
		hashed, ok = (*names)[limit]
	}
	return hashed, ok
}

// add notes a limit, unless another call adds one at the same moment. The limit's next take then notes it.
// All are forgotten now and then, because their definitions may change.
func (r *routedLimits) add(limit, hashed string) {
	old := r.names.Load()
	if _, known := r.find(limit); known || old != nil && len(*old) >= maxRouted {
		return
	}
	names := map[string]string{limit: strings.Clone(hashed)}
	if old != nil {
		maps.Copy(names, *old)
	}
	if r.names.CompareAndSwap(old, &names) && old == nil {
		time.AfterFunc(streamLifetime, func() { r.names.Store(nil) })
	}
}

// routes reports whether the takes of a limit are best sent to their owners.
func (c *Client) routes(limit string) bool {
	_, routed := c.routed.find(limit)
	return routed
}

// laneFor returns the lane to the owner of a take's key, or nil.
func (c *Client) laneFor(t *take) *batcher {
	limit, routed := c.routed.find(t.limit)
	if !routed || !t.mayRoute || len(c.streams) < 2 {
		return nil
	}
	key := keys.Join(t.key...)
	for _, pool := range c.streams {
		p := pool.placement.Load()
		if p != nil && p.Owns != "" && p.Owns[ring.Hash(p.Seed, limit, key)%uint64(len(p.Owns))] == '1' {
			return &pool.lane
		}
	}
	for _, pool := range c.streams {
		if pool.placement.Load() == nil {
			pool.open()
		}
	}
	return nil
}
