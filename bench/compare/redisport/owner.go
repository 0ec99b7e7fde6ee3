package redisport

import (
	"context"
	"errors"

	"github.com/redis/go-redis/v9"

	"github.com/jatah-io/jatah/bench/compare/internal/servers"
	"github.com/jatah-io/jatah/internal/proc"
)

// findOwner returns the index of the node that owns all keys in the default mode.
func findOwner(ctx context.Context, g *servers.Group) (owner int, err error) {
	if err := g.Settle(ctx); err != nil {
		return 0, err
	}
	db := redis.NewClient(&redis.Options{Addr: g.Redis[0]})
	defer func() { _ = db.Close() }()
	err = g.Procs[0].WaitReady(ctx, func(ctx context.Context) error {
		if err := db.Set(ctx, "probe", 1, 0).Err(); err != nil {
			return err
		}
		for i, addr := range g.HTTP {
			keys, err := proc.Metric(ctx, addr, "jatah_redis_keys")
			if err != nil || keys > 0 {
				owner = i
				return err
			}
		}
		return errors.New("no node owns a key")
	})
	return owner, err
}
