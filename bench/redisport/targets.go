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
	t.elsewhere = tagInSlot(slots[three.Redis[1]])
	return nil
}

// tagInSlot finds a hash tag whose keys lie in the slot.
func tagInSlot(slot int) string {
	for i := 0; ; i++ {
		tag := fmt.Sprintf("{%d}", i)
		if ring.Slot(tag) == slot {
			return tag
		}
	}
}

// prepare loads the script, and waits until all servers own slots. It returns one slot for each address.
func prepare(ctx context.Context, g *servers.Group) (slots map[string]int, err error) {
	for i, addr := range g.Redis {
		db := redis.NewClient(&redis.Options{Addr: addr})
		err = errors.Join(err, g.Procs[i].WaitReady(ctx, func(ctx context.Context) error {
			slots = map[string]int{}
			ranges := db.ClusterSlots(ctx).Val() //nolint:staticcheck // the reply is simpler than that of ClusterShards
			for _, r := range ranges {
				slots[r.Nodes[0].Addr] = r.Start
			}
			if len(slots) != len(g.Redis) || !strings.Contains(db.ClusterInfo(ctx).Val(), "cluster_state:ok") {
				return fmt.Errorf("the cluster is not ready: %d of %d servers own slots", len(slots), len(g.Redis))
			}
			return db.ScriptLoad(ctx, script).Err()
		}))
		_ = db.Close()
	}
	return slots, err
}
