package hybrid

import (
	"github.com/jatah-io/jatah/hybrid/internal/kvhost"
	"github.com/jatah-io/jatah/hybrid/kv"
)

// This file connects package kv to the engine.

// Values returns the engine's key-value store.
func (e *Engine) Values() *kv.Values { return &e.values }

func (e *Engine) initValues() {
	e.values.Init(kvhost.Config{
		Network:        e.cfg.Network,
		Members:        e.members,
		Owner:          e.owner,
		Forward:        e.forwarder,
		Budget:         e.budget,
		Stats:          &e.stats,
		Lease:          e.cfg.ttl(),
		Env:            e.env,
		Closed:         e.closed,
		ReplyTimeout:   e.replyTimeout,
		Stale:          e.stale,
		Evictor:        &e.evictor,
		ErrClosed:      ErrClosed,
		ErrUnavailable: ErrUnavailable,
		ErrUnreachable: ErrUnreachable,
	})
}
