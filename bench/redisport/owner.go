package redisport

import (
	"context"
	"errors"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/jatah-io/jatah/bench/internal/servers"
	jatah "github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/proc"
	"github.com/jatah-io/jatah/internal/web/bodies"
)

// settle waits until every node has a lease, a view with all members, and no handoff.
func settle(ctx context.Context, g *servers.Group) error {
	for i, addr := range g.HTTP {
		node, err := jatah.New(jatah.Config{Addrs: []string{addr}})
		if err != nil {
			return err
		}
		err = g.Procs[i].WaitReady(ctx, func(ctx context.Context) error {
			view, err := bodies.Get[bodies.Cluster](ctx, node, "/v1/cluster")
			settled := view.K == len(g.HTTP) && view.Lease.Duration > 0 && view.Handoffs == 0
			if err == nil && !settled {
				return fmt.Errorf("%s has a view of %d and %d handoffs", addr, view.K, view.Handoffs)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// findOwner returns the index of the node that owns all keys in the default mode.
func findOwner(ctx context.Context, g *servers.Group) (owner int, err error) {
	if err := settle(ctx, g); err != nil {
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
