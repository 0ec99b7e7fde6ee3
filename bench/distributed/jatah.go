package distributed

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bench/internal/servers"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/proc"
)

// modes are the limits that every node has, named after their mode.
var modes = []jatah.Mode{jatah.Strict, jatah.Auto, jatah.Split}

// flag is the limit as the flag --limit has it.
func (r rule) flag(m jatah.Mode) string {
	return fmt.Sprintf("%s-%s=%v,burst=%d,mode=%s", r.name, m, jatah.Per(r.rate, r.per), r.burst, m)
}

func (r rule) flags() []string {
	var of []string
	for _, m := range modes {
		of = append(of, r.flag(m))
	}
	return of
}

// startNodes builds the program and runs n nodes of it. It adds their cleanup to all.
func startNodes(ctx context.Context, dir string, n int, limits []string, all *cleanup) (*servers.Group, error) {
	program, err := servers.BuildNode(ctx, dir)
	if err != nil {
		return nil, err
	}
	g, err := servers.Nodes(ctx, dir, program, n, nil, limits...)
	if err != nil {
		return nil, err
	}
	all.add(g.Stop)
	return g, nil
}

// embedded is nodes in this process.
type embedded struct {
	nodes    []*jatah.Node
	limiters [][]*jatah.Limiter // of each mode, of each node
}

// embed starts n nodes that join others, and returns when each counts all members and has a lease.
func embed(ctx context.Context, n int, join []string, others int, r rule) (*embedded, error) {
	e := &embedded{limiters: make([][]*jatah.Limiter, len(modes))}
	if err := e.start(ctx, n, join, others, r); err != nil {
		_ = e.stop()
		return nil, fmt.Errorf("distributed: %w", err)
	}
	return e, nil
}

func (e *embedded) start(ctx context.Context, n int, join []string, others int, r rule) error {
	var limits []jatah.Limit
	for _, m := range modes {
		name := fmt.Sprintf("%s-%s", r.name, m)
		limits = append(limits, jatah.Limit{Name: name, Rate: jatah.Per(r.rate, r.per), Burst: r.burst, Mode: m})
	}
	for i := range n {
		node, err := jatah.Start(ctx, jatah.Config{
			Limits: limits,
			Node:   fmt.Sprintf("e%d", i+1), Bind: "127.0.0.1:0", Join: join, Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			return err
		}
		e.nodes = append(e.nodes, node)
		join = append(join, node.Addr())
		for at, limit := range limits {
			l, _ := node.Lookup(limit.Name)
			e.limiters[at] = append(e.limiters[at], l)
		}
	}
	deadline := time.Now().Add(30 * time.Second)
	for _, node := range e.nodes {
		if err := awaitMembers(ctx, node, n+others, deadline); err != nil {
			return err
		}
	}
	return nil
}

// awaitMembers waits until the node has all members in its table. A node that is ready may still have an older table.
func awaitMembers(ctx context.Context, node *jatah.Node, members int, deadline time.Time) error {
	if err := node.WaitReady(ctx); err != nil {
		return err
	}
	for ctx.Err() == nil {
		info := node.Inspect().Info()
		settled := info.Lease > 0 && info.Handoffs == 0
		if settled && info.K == members {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("node %s counts %d of %d members", node.Name(), info.K, members)
		}
		sleep(ctx, 200*time.Millisecond)
	}
	return ctx.Err()
}

// stop closes all nodes, and always returns nil. A handoff that fails after the measurement matters to nobody.
func (e *embedded) stop() error {
	for i := len(e.nodes) - 1; i >= 0; i-- {
		_ = e.nodes[i].Close()
	}
	return nil
}

// targets calls the nodes themselves, in each mode. procs are the other nodes of the cluster.
func (e *embedded) targets(ctx context.Context, procs []*proc.Process, note string) ([]*target, error) {
	var ts []*target
	for at, m := range modes {
		limiters := e.limiters[at]
		foreign := func(key string) (bool, error) {
			s, err := limiters[0].Peek(ctx, key)
			return s.Owner != e.nodes[0].Name(), err
		}
		where := "the node does not own the key"
		if m == jatah.Split {
			foreign = nil
			where = "no key has an owner"
		}
		keys, err := firstKeys(ctx, foreign)
		if err != nil {
			return nil, err
		}
		ts = append(ts, &target{
			name: "jatah " + m.String(), note: fmt.Sprintf("embedded, mode %s; %s; %s", m, note, where),
			clients: len(limiters), batch: 1, keys: keys, procs: procs,
			take: func(ctx context.Context, client int, keys []string) (answer, error) {
				d := limiters[client].Take(ctx, keys[0], 1)
				if d.Err != nil {
					return answer{}, d.Err
				}
				a := one(d.OK)
				if d.Source != jatah.SourceLocal && d.Source != jatah.SourceOwner {
					a = a.asFallback()
				}
				return a, nil
			},
		})
	}
	return ts, nil
}

// overHTTP calls nodes with the client of the API, each client one node.
func overHTTP(ctx context.Context, g *servers.Group, r rule, modes []jatah.Mode, batches []int) ([]*target, error) {
	clients, err := clientsOf(g)
	if err != nil {
		return nil, err
	}
	var ts []*target
	for _, m := range modes {
		limit := fmt.Sprintf("%s-%s", r.name, m)
		keys, err := firstKeys(ctx, func(key string) (bool, error) {
			s, err := clients[0].Limiter(limit).Peek(ctx, client.Key{key})
			return s.Owner != "s1", err
		})
		if err != nil {
			return nil, err
		}
		for _, batch := range batches {
			t := &target{
				clients: len(clients), batch: batch, keys: keys, procs: g.Procs, note: fmt.Sprintf(
					"mode %s, the client for Go; %s, sent to a node that does not own the key", m, g.Note),
			}
			if batch == 1 {
				t.name = fmt.Sprintf("jatah HTTP %s", m)
				t.take = httpTake(clients, limit)
			} else {
				t.name = fmt.Sprintf("jatah HTTP %s, batches of %d", m, batch)
				t.take = httpBatch(clients, limit)
			}
			ts = append(ts, t)
		}
	}
	return ts, nil
}

func ofHTTP(d client.Decision) answer {
	a := one(d.OK)
	if d.Source != "local" && d.Source != "owner" {
		return a.asFallback()
	}
	return a
}

func httpTake(clients []*client.Client, limit string) func(context.Context, int, []string) (answer, error) {
	return func(ctx context.Context, at int, keys []string) (answer, error) {
		d := clients[at].Limiter(limit).Take(ctx, client.Key{keys[0]}, 1)
		if d.Err != nil {
			return answer{}, d.Err
		}
		return ofHTTP(d), nil
	}
}

func httpBatch(clients []*client.Client, limit string) func(context.Context, int, []string) (answer, error) {
	return func(ctx context.Context, at int, keys []string) (answer, error) {
		limiter := clients[at].Limiter(limit)
		rs := make([]client.Request, len(keys))
		for i, key := range keys {
			rs[i] = client.Request{Limiter: limiter, Key: client.Key{key}, Cost: 1}
		}
		var sum answer
		for _, res := range clients[at].Batch(ctx, rs) {
			if res.Err != nil {
				return sum, res.Err
			}
			sum = sum.plus(ofHTTP(res))
		}
		return sum, nil
	}
}

// isOurs tells our targets from those of peers.
func isOurs(name string) bool { return strings.HasPrefix(name, "jatah ") }
