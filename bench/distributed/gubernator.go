package distributed

import (
	"context"
	"fmt"
	"time"

	"github.com/jatah-io/jatah/bench/internal/driver"
	"github.com/jatah-io/jatah/bench/internal/servers"
)

// gubernatorTargets calls a cluster with three behaviours; each client calls one process of it.
func gubernatorTargets(ctx context.Context, d driver.Gubernator, g *servers.Group, r rule) ([]*target, error) {
	var clients []driver.Client
	for _, addr := range g.GRPC {
		c, err := d.Dial(addr)
		if err != nil {
			return nil, fmt.Errorf("distributed: %w", err)
		}
		clients = append(clients, c)
	}
	var ts []*target
	for _, b := range []struct{ name, note, behavior string }{
		{"gubernator", "token bucket, default behaviour (batching)", "BATCHING"},
		{"gubernator no batching", "token bucket, behaviour NO_BATCHING", "NO_BATCHING"},
		{"gubernator GLOBAL", "token bucket, behaviour GLOBAL", "GLOBAL"},
	} {
		limit := driver.Limit{
			Name: r.name + "-" + b.behavior, Behavior: b.behavior,
			Tokens: r.burst, Per: r.per * time.Duration(r.burst) / time.Duration(r.rate),
		}
		keys, err := firstKeys(ctx, func(key string) (bool, error) {
			res, err := clients[0].Prepare(limit, []string{key})(ctx)
			if err != nil {
				return false, err
			}
			return res.Owner != "" && res.Owner != g.GRPC[0], nil
		})
		if err != nil {
			return nil, err
		}
		ts = append(ts, &target{
			name: b.name, note: b.note + "; " + g.Note + "; gRPC to a process that does not own the key",
			clients: len(clients), batch: 1, keys: keys, procs: g.Procs,
			take: func(ctx context.Context, client int, keys []string) (answer, error) {
				res, err := clients[client].Prepare(limit, keys)(ctx)
				if err != nil {
					return answer{}, err
				}
				return one(res.Allowed), nil
			},
		})
	}
	return ts, nil
}
