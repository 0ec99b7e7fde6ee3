package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/ring"
)

// updateRing builds the ring of the regular stateful nodes.
func (c *cluster) updateRing() error {
	var names []string
	for _, n := range c.nodes[:c.stateful] {
		names = append(names, n.member)
	}
	r, err := ring.New(ring.Config{}, names)
	if err == nil {
		c.ring.Store(r)
	}
	return err
}

// owner returns the index of the node that owns a key while no member is missing.
func (c *cluster) owner(q request) int {
	r := c.ring.Load()
	member, _ := r.Owner(r.Partition(r.Hash(q.Limit, q.Key[0])))
	name, _, _ := strings.Cut(member, "-")
	return slices.IndexFunc(c.nodes, func(n *node) bool { return n.name == name })
}

// define defines a limit at one node. It waits until every node has the limit and names the owners that c.ring names.
func (c *cluster) define(ctx context.Context, l client.Limit) error {
	return c.await(ctx, changeTime, func() error {
		if hasRate(ctx, c.nodes[0], l.Name, l.Rate) != nil {
			if err := c.nodes[0].client.Publish(ctx, l); err != nil {
				return err
			}
		}
		for _, n := range c.regular() {
			q := request{Limit: l.Name, Key: client.Key{n.name}}
			s, err := q.limiter(n).Peek(ctx, q.Key)
			if err != nil {
				return err
			}
			if want := nodeName(c.owner(q)); s.Owner != want {
				return fmt.Errorf("%s names the owner %s, and our ring names %s", n.name, s.Owner, want)
			}
		}
		return nil
	})
}
