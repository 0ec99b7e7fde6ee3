package redisport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/jatah-io/jatah/bench/internal/servers"
	"github.com/jatah-io/jatah/internal/testkit/proc"
	"github.com/jatah-io/jatah/ring"
)

// target is a group of servers, and the way in which clients ask it.
type target struct {
	name, note string
	group      *servers.Group
	addrs      []string // one for each client
	cluster    bool     // the client finds the owners
}

type targets struct {
	redis, redisCluster       target
	alone, aloneOnOneCore     target
	oneOfThree, allThree      target
	cluster, clusterOnOneCore target

	elsewhere string // a tag that the node of oneOfThree does not own
	sha       string // of the script
	groups    []*servers.Group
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
	defer db.Close()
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
		all.Procs, all.Redis = append(all.Procs, g.Procs...), append(all.Redis, g.Addr)
	}
	args := append([]string{"--cluster-yes", "--cluster", "create"}, all.Redis...)
	if out, err := exec.CommandContext(ctx, "redis-cli", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("creating a Redis Cluster: %w: %s", err, out)
	}
	t.redisCluster = target{name: "Redis Cluster", group: all, addrs: all.Redis[:1], cluster: true}
	_, err = prepare(ctx, all)
	return err
}

func (t *targets) startNodes(ctx context.Context, dir string) error {
	program, err := servers.BuildNode(ctx, dir)
	if err != nil {
		return err
	}
	var slots map[string]int // of the last group
	oneCore := []string{"GOMAXPROCS=1"}
	for _, c := range []struct {
		target *target
		name   string
		nodes  int
		env    []string
	}{
		{&t.alone, "alone", 1, nil},
		{&t.aloneOnOneCore, "alone, 1 core", 1, oneCore},
		{&t.clusterOnOneCore, "cluster client, 1 core", 3, oneCore},
		{&t.cluster, "cluster client", 3, nil},
	} {
		g, err := servers.NodesWith(ctx, dir, program, c.nodes, c.env)
		if err != nil {
			return err
		}
		t.groups = append(t.groups, g)
		*c.target = target{name: c.name, group: g, addrs: g.Redis[:1], cluster: c.nodes > 1}
		if slots, err = prepare(ctx, g); err != nil {
			return err
		}
	}
	three := t.cluster.group
	t.oneOfThree = target{name: "one of three", group: three, addrs: three.Redis[:1]}
	t.allThree = target{name: "all three", group: three, addrs: three.Redis}
	for i := 0; i == 0 || ring.Slot(t.elsewhere) != slots[three.Redis[1]]; i++ {
		t.elsewhere = fmt.Sprintf("{%d}", i)
	}
	return nil
}

// prepare loads the script, and waits until all servers own slots. It returns one slot for each address.
func prepare(ctx context.Context, g *servers.Group) (slots map[string]int, err error) {
	for i, addr := range g.Redis {
		db := redis.NewClient(&redis.Options{Addr: addr})
		defer db.Close()
		err = errors.Join(err, g.Procs[i].WaitReady(ctx, func(ctx context.Context) error {
			slots = map[string]int{}
			//lint:ignore SA1019 the reply is simpler than that of ClusterShards
			for _, r := range db.ClusterSlots(ctx).Val() {
				slots[r.Nodes[0].Addr] = r.Start
			}
			if len(slots) != len(g.Redis) || !strings.Contains(db.ClusterInfo(ctx).Val(), "cluster_state:ok") {
				return fmt.Errorf("the cluster is not ready: %d of %d servers own slots", len(slots), len(g.Redis))
			}
			return db.ScriptLoad(ctx, script).Err()
		}))
	}
	return slots, err
}
