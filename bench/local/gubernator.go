package local

import (
	"context"

	"github.com/jatah-io/jatah/bench/internal/driver"
	"github.com/jatah-io/jatah/bench/report"
)

const gubernatorName = "gubernator"

// peersOf returns the peers of a run, which include gubernator if the program links it.
func peersOf(o report.Options) []peer {
	if o.Gubernator == nil {
		return peers()
	}
	open := func(ctx context.Context, q quota, keys int) (*subject, error) {
		take, stop, err := o.Gubernator.Open(ctx, driver.Limit{Name: "bench", Tokens: q.tokens, Per: q.per}, keys)
		if err != nil {
			return nil, err
		}
		return &subject{take: take, close: stop}, nil
	}
	return append(peers(), peer{name: gubernatorName, open: open,
		note: "as a library: one instance that owns every key, `GetRateLimits` called directly, without gRPC; " +
			"token bucket, its cache large enough for all keys; it makes messages for each request"})
}
