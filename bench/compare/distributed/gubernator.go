package distributed

import (
	"context"
	"time"

	"github.com/jatah-io/jatah/bench/compare/internal/driver"
	"github.com/jatah-io/jatah/bench/compare/internal/servers"
	"github.com/jatah-io/jatah/bench/compare/report"
)

// gubernatorTargets starts a cluster if the program links gubernator, and calls one process with three behaviours.
func gubernatorTargets(ctx context.Context, o report.Options, all *cleanup) (ts []target, err error) {
	if o.Gubernator == nil {
		return nil, nil
	}
	program, err := servers.BuildHere(ctx, o.Dir, servers.GubernatorPackage)
	if err != nil {
		return nil, err
	}
	g, err := servers.Gubernator(ctx, o.Dir, program, 3)
	if err != nil {
		return nil, err
	}
	all.add(g.Stop)
	client, err := o.Gubernator.Dial(g.GRPC[0])
	if err != nil {
		return nil, err
	}
	for _, b := range []struct{ name, note, behavior string }{
		{"gubernator", "token bucket, default behaviour (batching)", "BATCHING"},
		{"gubernator no batching", "token bucket, behaviour NO_BATCHING", "NO_BATCHING"},
		{"gubernator GLOBAL", "token bucket, behaviour GLOBAL", "GLOBAL"},
	} {
		limit := driver.Limit{Name: b.behavior, Behavior: b.behavior, Tokens: ample, Per: time.Second}
		keys, err := firstKeys(ctx, func(key string) (bool, error) {
			res, err := client.Prepare(limit, []string{key})(ctx)
			if err != nil {
				return false, err
			}
			return res.Owner != "" && res.Owner != g.GRPC[0], nil
		})
		if err != nil {
			return nil, err
		}
		ts = append(ts, target{
			name: b.name, note: b.note + "; " + g.Note + "; gRPC to a process that does not own the key",
			keys: keys, procs: g.Procs,
			take: func(ctx context.Context, key string) (bool, error) {
				res, err := client.Prepare(limit, []string{key})(ctx)
				return res.Allowed, err
			},
		})
	}
	return ts, nil
}
