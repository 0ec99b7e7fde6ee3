package redisport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/jatah-io/jatah/bench/internal/servers"
	"github.com/jatah-io/jatah/internal/testkit/proc"
)

// target is a group of servers, and the way in which clients call it.
type target struct {
	name, note string
	group      *servers.Group
	addrs      []string // one for each client
	cluster    bool     // the client finds the owners
}

type targets struct {
	redis, redisCluster         target
	alone, aloneOnOneCore       target
	owner, oneOfThree, allThree target // in the default mode
	spread                      target // one node of three, with redis.cluster
	cluster, clusterOnOneCore   target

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
	t.redis = target{name: baseline, note: g.Note, group: g, addrs: []string{g.Addr}}
	db := redis.NewClient(&redis.Options{Addr: g.Addr})
	defer func() { _ = db.Close() }()
	if err := db.Do(ctx, "INCREX", "probe").Err(); err != nil {
		return fmt.Errorf("put redis-server 8.8 or newer first in PATH: %w", err)
	}
	if t.sha, err = db.ScriptLoad(ctx, script).Result(); err != nil {
		return err
	}
	return t.startRedisCluster(ctx, dir)
}

func (t *targets) startRedisCluster(ctx context.Context, dir string) error {
	buses, err := proc.Addresses(3)
	if err != nil {
		return err
	}
	all := new(servers.Group)
	t.groups = append(t.groups, all)
	for _, bus := range buses {
		_, port, _ := net.SplitHostPort(bus)
		g, err := servers.Redis(ctx, dir,
			"--cluster-enabled", "yes", "--cluster-port", port, "--cluster-config-file", port+".conf")
		if err != nil {
			return err
		}
		all.Procs = append(all.Procs, g.Procs...)
		all.Redis = append(all.Redis, g.Addr)
	}
	args := append([]string{"--cluster-yes", "--cluster", "create"}, all.Redis...)
	if out, err := exec.CommandContext(ctx, "redis-cli", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("creating a Redis Cluster: %w: %s", err, out)
	}
	t.redisCluster = target{name: "Redis Cluster", group: all, addrs: all.Redis[:1], cluster: true}
	return prepare(ctx, all, true)
}

func (t *targets) startNodes(ctx context.Context, dir string) error {
	program, err := servers.BuildNode(ctx, dir)
	if err != nil {
		return err
	}
	const oneCore = "GOMAXPROCS=1"
	const spread = "JATAH_REDIS_CLUSTER=true"
	for _, c := range []struct {
		target *target
		name   string
		nodes  int
		env    []string
	}{
		{&t.alone, "alone", 1, nil},
		{&t.aloneOnOneCore, "alone, 1 core", 1, []string{oneCore}},
		{&t.clusterOnOneCore, "cluster client, 1 core", 3, []string{spread, oneCore}},
		{&t.cluster, "cluster client", 3, []string{spread}},
		{&t.allThree, "all three", 3, nil},
	} {
		g, err := servers.Nodes(ctx, dir, program, c.nodes, c.env)
		if err != nil {
			return err
		}
		t.groups = append(t.groups, g)
		*c.target = target{name: c.name, group: g, addrs: g.Redis[:1], cluster: slices.Contains(c.env, spread)}
		if err := prepare(ctx, g, c.target.cluster); err != nil {
			return err
		}
	}
	t.spread = target{name: "one of three, cluster mode", group: t.cluster.group, addrs: t.cluster.addrs}
	three := t.allThree.group
	t.allThree.addrs = three.Redis
	owner, err := findOwner(ctx, three)
	t.owner = target{name: "the owner", group: three, addrs: []string{three.Redis[owner]}}
	t.oneOfThree = target{name: "one of three", group: three, addrs: []string{three.Redis[(owner+1)%3]}}
	return err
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
