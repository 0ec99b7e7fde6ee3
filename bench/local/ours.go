package local

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
)

// The names of our peers.
const (
	baseline      = "jatah" // a token bucket, to which the ratios refer
	fixedWindow   = "jatah fixed_window"
	slidingWindow = "jatah sliding_window"
)

// ours is a node with one limit. The quota sets the limit's rate and burst.
func ours(name string, cfg jatah.Config, limit jatah.Limit, note string) peer {
	return peer{name: name, note: note, big: name == baseline,
		open: func(ctx context.Context, q quota, keys int) (*subject, error) {
			l := limit
			if l.Algorithm == jatah.FixedWindow || l.Algorithm == jatah.SlidingWindow {
				refillTime := q.per / time.Duration(q.tokens/q.burst())
				l.Rate = jatah.Per(q.burst(), refillTime)
			} else {
				l.Rate = jatah.Per(q.tokens, q.per)
				l.Burst = q.burst()
			}
			return openJatah(ctx, cfg, l, keys)
		}}
}

// settle is short, because the cluster has no other member.
const settle = 100 * time.Millisecond

// member is the configuration of a node in a cluster on a network of its own.
func member() jatah.Config {
	return jatah.Config{Node: "n0", Bind: "10.0.0.1:7946", Insecure: true, HandoffTimeout: settle}
}

// openJatah starts a node, on a network in memory if it is to have one.
func openJatah(ctx context.Context, cfg jatah.Config, limit jatah.Limit, keys int) (*subject, error) {
	cfg.MaxKeys = max(2*keys, 1<<20)
	cfg.Logger = slog.New(slog.DiscardHandler)
	if cfg.Bind != "" {
		transport, err := simnet.New(1).Transport(cfg.Bind)
		if err != nil {
			return nil, err
		}
		cfg.Transport = transport
	}
	limit.Name = "bench"
	cfg.Limits = []jatah.Limit{limit}
	node, err := jatah.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	l, _ := node.Lookup(limit.Name)
	return &subject{
		take:  func(key string) bool { return l.Take(ctx, key, 1).OK },
		close: func() { _ = node.Close() },
	}, nil
}

// fromEscrow counts the decisions that were not made in memory.
func fromEscrow(ctx context.Context, l *jatah.Limiter) *subject {
	var forwarded atomic.Int64
	return &subject{
		take: func(key string) bool {
			d := l.Take(ctx, key, 1)
			if d.Source != jatah.SourceLocal {
				forwarded.Add(1)
			}
			return d.OK
		},
		notLocal: func() int64 { return forwarded.Swap(0) },
		close:    func() {},
	}
}
