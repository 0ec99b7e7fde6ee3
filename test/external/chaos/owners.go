package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
	"github.com/jatah-io/jatah/ring"
)

const (
	allOwn       = 5 // the largest number of peers among which none is a standby
	fewestOwners = 3 // of a cluster with standbys
)

func (c *cluster) hasStandbys() bool { return c.peers && c.stateful > allOwn }

// roles says who owns keys and who leads, by the indexes of the regular nodes.
type roles struct {
	owners []int
	leader int // -1: none of them
}

// roles returns the current roles, as the first node sees them.
func (c *cluster) roles(ctx context.Context) (roles, error) {
	v, err := testhttp.Get[bodies.Cluster](ctx, c.nodes[0].client, "/v1/cluster")
	r := roles{leader: -1}
	for i, n := range c.regular() {
		if slices.ContainsFunc(v.Members, func(m bodies.Member) bool { return m.Name == n.member && m.Partitions > 0 }) {
			r.owners = append(r.owners, i)
		}
		if n.member == v.Leader {
			r.leader = i
		}
	}
	return r, err
}

// aim lets every second step hit an owner, which chance would seldom do among many standbys.
func (r roles) aim(s Step) Step {
	if len(s.Nodes) == 0 || len(r.owners) == 0 || s.Number%2 == 0 {
		return s
	}
	if owner := r.owners[s.Nodes[0]%len(r.owners)]; !slices.Contains(s.Nodes, owner) {
		s.Nodes[0] = owner
	}
	return s
}

// onlyStandbys reports whether a fault of some nodes spares all owners, and the leader that renews their leases. Then
// it may cost no more than the same fault of instances.
func (r roles) onlyStandbys(nodes []int) bool {
	return !slices.ContainsFunc(nodes, func(i int) bool { return i == r.leader || slices.Contains(r.owners, i) })
}

// ring returns the ring of a cluster that has just started. All servers must own keys, but only a few of many peers.
func (c *cluster) ring(ctx context.Context) (*ring.Ring, error) {
	r, err := c.roles(ctx)
	if err != nil {
		return nil, err
	}
	least, most := c.stateful, c.stateful
	if c.hasStandbys() {
		least, most = fewestOwners, allOwn
	}
	if len(r.owners) < least || len(r.owners) > most {
		return nil, fmt.Errorf("%d nodes own keys, and not %d to %d", len(r.owners), least, most)
	}
	var names []string
	for _, i := range r.owners {
		names = append(names, c.nodes[i].member)
	}
	return ring.New(ring.Config{}, names)
}

// define defines a limit at one node. It waits until every node has the limit and names the owners that c.ring names.
func (c *cluster) define(ctx context.Context, l client.Limit) error {
	return c.await(ctx, changeTime, func() error {
		if hasRate(ctx, c.nodes[0], l.Name, l.Rate) != nil {
			if err := c.nodes[0].client.Publish(ctx, l); err != nil {
				return err
			}
		}
		r, err := c.ring(ctx)
		if err != nil {
			return err
		}
		for _, n := range c.regular() {
			q := request{Limit: l.Name, Key: client.Key{n.name}}
			s, err := q.limiter(n).Peek(ctx, q.Key)
			if err != nil {
				return err
			}
			partition := int(ring.Hash(0, q.Limit, q.Key[0]) % ring.DefaultPartitions)
			if want, _ := r.Owner(partition); s.Owner != want {
				return fmt.Errorf("%s names the owner %s, and our ring names %s", n.name, s.Owner, want)
			}
		}
		return nil
	})
}
