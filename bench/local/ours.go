package local

import (
	"context"
	"log/slog"
	"time"

	"github.com/jatah-io/jatah"
)

// The names of our peers.
const (
	baseline      = "jatah" // a token bucket
	fixedWindow   = "jatah fixed_window"
	slidingWindow = "jatah sliding_window"
)

// ours is a node without a cluster, with one limit. The quota sets the limit's rate and burst.
func ours(name string, algorithm jatah.Algorithm, note string) peer {
	return peer{name: name, note: note, open: func(ctx context.Context, q quota, keys int) (*subject, error) {
		limit := jatah.Limit{Name: "bench", Rate: jatah.Per(q.tokens, q.per), Burst: q.burst()}
		if algorithm != jatah.TokenBucket {
			refillTime := q.per / time.Duration(q.tokens/q.burst())
			limit = jatah.Limit{Name: "bench", Rate: jatah.Per(q.burst(), refillTime), Algorithm: algorithm}
		}
		node, err := jatah.Start(ctx, jatah.Config{
			Limits: []jatah.Limit{limit}, MaxKeys: max(2*keys, 1<<20), Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			return nil, err
		}
		l, _ := node.Lookup(limit.Name)
		return &subject{
			take:  func(key string) bool { return l.Take(ctx, key, 1).OK },
			close: func() { _ = node.Close() },
		}, nil
	}}
}
