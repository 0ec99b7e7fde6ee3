package redisport

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/jatah-io/jatah/bench/internal/servers"
)

// target is a group of servers, and the way in which clients call it.
type target struct {
	name, note string
	group      *servers.Group
	addr       string
	cluster    bool // the client finds the owners
}

type targets struct {
	redis        target
	owner, other target // in the default mode
	cluster      target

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
	spread, err := t.startThree(ctx, dir, true)
	if err != nil {
		return err
	}
	t.cluster = target{name: "jatah, cluster client", group: spread, addr: spread.Redis[0], cluster: true}
	three, err := t.startThree(ctx, dir, false)
	if err != nil {
		return err
	}
	owner, err := findOwner(ctx, three)
	t.owner = target{name: "jatah, the owner", group: three, addr: three.Redis[owner]}
	t.other = target{name: "jatah, another node", group: three, addr: three.Redis[(owner+1)%3]}
	return err
}

func (t *targets) startThree(ctx context.Context, dir string, cluster bool) (*servers.Group, error) {
	g, err := servers.Nodes(ctx, dir, 3, []string{fmt.Sprint("JATAH_REDIS_CLUSTER=", cluster)})
	if err != nil {
		return nil, err
	}
	t.groups = append(t.groups, g)
	return g, prepare(ctx, g, cluster)
}

// prepare loads the script. In cluster mode it waits until all servers own slots.
func prepare(ctx context.Context, g *servers.Group, cluster bool) (err error) {
	for i, addr := range g.Redis {
		db := redis.NewClient(&redis.Options{Addr: addr})
		err = errors.Join(err, g.Procs[i].WaitReady(ctx, func(ctx context.Context) error {
			if cluster && !allOwnSlots(ctx, db, len(g.Redis)) {
				return errors.New("the cluster is not ready: not all servers own slots")
			}
			return db.ScriptLoad(ctx, script).Err()
		}))
		_ = db.Close()
	}
	return err
}

func allOwnSlots(ctx context.Context, db *redis.Client, servers int) bool {
	owners := map[string]bool{}
	ranges := db.ClusterSlots(ctx).Val() //nolint:staticcheck // the reply is simpler than that of ClusterShards
	for _, r := range ranges {
		owners[r.Nodes[0].Addr] = true
	}
	return len(owners) == servers && strings.Contains(db.ClusterInfo(ctx).Val(), "cluster_state:ok")
}
