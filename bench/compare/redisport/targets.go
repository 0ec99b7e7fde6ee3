package redisport

import (
	"context"
	"errors"
	"fmt"
	"os/exec"

	"github.com/redis/go-redis/v9"

	"github.com/jatah-io/jatah/bench/compare/internal/servers"
)

// target is a group of servers, and the address that clients call.
type target struct {
	name, note string
	group      *servers.Group
	addr       string
}

type targets struct {
	redis        target
	owner, other target

	sha    string // of the script
	groups []*servers.Group
}

func (t *targets) stop() (err error) {
	for _, g := range t.groups {
		err = errors.Join(err, g.Stop())
	}
	return err
}

func (t *targets) startRedis(ctx context.Context, dir string) error {
	if _, err := exec.LookPath(client); err != nil {
		return err
	}
	g, err := servers.Redis(ctx, dir)
	if err != nil {
		return err
	}
	t.groups = append(t.groups, g)
	t.redis = target{name: baseline, note: g.Note, group: g, addr: g.Addr}
	db := redis.NewClient(&redis.Options{Addr: g.Addr})
	defer func() { _ = db.Close() }()
	if err := db.Do(ctx, "INCREX", "probe").Err(); err != nil {
		return fmt.Errorf("put redis-server 8.8 or newer first in PATH: %w", err)
	}
	t.sha, err = db.ScriptLoad(ctx, script).Result()
	return err
}

func (t *targets) startNodes(ctx context.Context, dir string) error {
	three, err := servers.Nodes(ctx, dir, 3, nil)
	if err != nil {
		return err
	}
	t.groups = append(t.groups, three)
	if err := prepare(ctx, three); err != nil {
		return err
	}
	owner, err := findOwner(ctx, three)
	t.owner = target{name: "jatah, the owner", group: three, addr: three.Redis[owner]}
	t.other = target{name: "jatah, another node", group: three, addr: three.Redis[(owner+1)%3]}
	return err
}

// prepare loads the script.
func prepare(ctx context.Context, g *servers.Group) (err error) {
	for i, addr := range g.Redis {
		db := redis.NewClient(&redis.Options{Addr: addr})
		err = errors.Join(err, g.Procs[i].WaitReady(ctx, func(ctx context.Context) error {
			return db.ScriptLoad(ctx, script).Err()
		}))
		_ = db.Close()
	}
	return err
}
