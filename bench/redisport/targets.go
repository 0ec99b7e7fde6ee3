package redisport

import (
	"context"
	"errors"
	"fmt"
	"os/exec"

	"github.com/redis/go-redis/v9"

	"github.com/jatah-io/jatah/bench/internal/servers"
	"github.com/jatah-io/jatah/internal/keyspace"
)

// target is a group of servers, and the way in which clients ask it.
type target struct {
	name, note string
	group      *servers.Group
	ports      []port
}

// port is where one client sends its calls.
type port struct {
	addr string
	tag  string // begins the client's keys; "": the keys are spread over all slots
}

type targets struct {
	redis, alone, aloneOnOneCore                               target
	oneOfThree, allThree, owner, allOwners, allOwnersOnOneCore target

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
	t.redis = target{name: baseline, note: g.Note, group: g, ports: []port{{addr: g.Addr}}}
	db := redis.NewClient(&redis.Options{Addr: g.Addr})
	defer db.Close()
	if err := db.Do(ctx, "INCREX", "probe").Err(); err != nil {
		return fmt.Errorf("put redis-server 8.8 or newer first in PATH: %w", err)
	}
	t.sha, err = db.ScriptLoad(ctx, script).Result()
	return err
}

func (t *targets) startNodes(ctx context.Context, dir string) error {
	program, err := servers.BuildNode(ctx, dir)
	if err != nil {
		return err
	}
	oneCore := []string{"GOMAXPROCS=1"}
	for _, c := range []struct {
		target *target
		name   string
		nodes  int
		env    []string
	}{
		{&t.alone, "alone", 1, nil},
		{&t.aloneOnOneCore, "alone, 1 core", 1, oneCore},
		{&t.allOwners, "all three at the owners", 3, nil},
		{&t.allOwnersOnOneCore, "all three at the owners, 1 core", 3, oneCore},
	} {
		g, err := servers.NodesWith(ctx, dir, program, c.nodes, c.env)
		if err != nil {
			return err
		}
		t.groups = append(t.groups, g)
		*c.target = target{name: c.name, group: g, ports: make([]port, c.nodes)}
		for i, addr := range g.Redis {
			p := &c.target.ports[i]
			p.addr = addr
			prepared := func(ctx context.Context) error { return p.prepare(ctx, c.nodes) }
			if err := g.Procs[i].WaitReady(ctx, prepared); err != nil {
				return err
			}
		}
	}
	three, owners := t.allOwners.group, t.allOwners.ports
	untagged := []port{{addr: owners[0].addr}, {addr: owners[1].addr}, {addr: owners[2].addr}}
	t.owner = target{name: "at the owner", group: three, ports: owners[:1]}
	t.oneOfThree = target{name: "one of three", group: three, ports: untagged[:1]}
	t.allThree = target{name: "all three", group: three, ports: untagged}
	t.elsewhere = owners[1].tag
	return nil
}

// prepare loads the script, and finds a tag that the node owns. It fails until all nodes own slots.
func (p *port) prepare(ctx context.Context, nodes int) error {
	db := redis.NewClient(&redis.Options{Addr: p.addr})
	defer db.Close()
	if err := db.ScriptLoad(ctx, script).Err(); err != nil || nodes == 1 {
		return err
	}
	ranges, err := db.ClusterSlots(ctx).Result()
	if err != nil {
		return err
	}
	owned := map[string]int{} // a slot of each owner
	for _, r := range ranges {
		owned[r.Nodes[0].Addr] = r.Start
	}
	if len(owned) != nodes {
		return fmt.Errorf("%d of %d nodes own slots", len(owned), nodes)
	}
	for i := 0; p.tag == "" || keyspace.Slot(p.tag) != owned[p.addr]; i++ {
		p.tag = fmt.Sprintf("{%d}", i)
	}
	return nil
}
