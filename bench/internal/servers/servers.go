// Package servers starts Redis, gubernator and Jatah on free loopback ports. A server listens and knows its peers when
// its function returns. A failed start leaves nothing running.
package servers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/jatah-io/jatah/internal/proc"
)

// Group is servers that work together. Stop it once.
type Group struct {
	Procs []*proc.Process
	HTTP  []string // "host:port" of each, if it speaks HTTP
	GRPC  []string // of each, if it speaks gRPC
	Redis []string // of each, if it speaks the Redis protocol
	Bind  []string // of each, for traffic among them
	Addr  string   // of a server that is alone
	Note  string   // how it was started, for reports

	specs []proc.Spec // of each node
}

// Stop ends all, the last first.
func (g *Group) Stop() error { return proc.StopAll(g.Procs) }

// RedisProgram is the name of the Redis server. It must be in PATH.
const RedisProgram = "redis-server"

// Redis starts a redis-server that keeps nothing on disk.
func Redis(ctx context.Context, dir string) (*Group, error) {
	program, err := exec.LookPath(RedisProgram)
	if err != nil {
		return nil, fmt.Errorf("servers: %w; install it, on Debian with apt-get install redis-server", err)
	}
	addrs, err := proc.Addresses(1)
	if err != nil {
		return nil, err
	}
	_, port, _ := strings.Cut(addrs[0], ":")
	db := redis.NewClient(&redis.Options{Addr: addrs[0]})
	defer func() { _ = db.Close() }()
	p, err := proc.Start(ctx, proc.Spec{
		Program: program,
		Args:    []string{"--bind", "127.0.0.1", "--port", port, "--save", "", "--appendonly", "no", "--dir", dir},
		Dir:     dir,
		Ready: func(ctx context.Context) error {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", addrs[0]) // the client would log each refusal
			if err != nil {
				return err
			}
			_ = conn.Close()
			return db.Ping(ctx).Err()
		},
	})
	if err != nil {
		return nil, err
	}
	g := &Group{Procs: []*proc.Process{p}, Addr: addrs[0], Redis: addrs}
	info, err := db.InfoMap(ctx, "server").Result()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("servers: reading the version of Redis: %w", err), g.Stop())
	}
	g.Note = "redis-server " + info["Server"]["redis_version"] + ", loopback TCP, nothing written to disk"
	return g, nil
}

// Nodes starts n nodes "s1", "s2"... and waits until all have a lease. The limits have the form of the flag --limit.
// env holds additional environment variables, each "NAME=value".
func Nodes(ctx context.Context, dir string, n int, env []string, limits ...string) (*Group, error) {
	program, err := buildNode(ctx, dir)
	if err != nil {
		return nil, err
	}
	addrs, err := proc.Addresses(3 * n)
	if err != nil {
		return nil, err
	}
	g := &Group{HTTP: addrs[:n], Bind: addrs[n : 2*n], Redis: addrs[2*n:], Note: "jatah serve"}
	for i := range n {
		args := []string{"serve", "--http", g.HTTP[i], "--node", fmt.Sprintf("s%d", i+1), "--log-level", "warn"}
		args = append(args, "--redis", g.Redis[i], "--bind", g.Bind[i])
		for _, to := range g.Bind[:i] {
			args = append(args, "--join", to)
		}
		for _, l := range limits {
			args = append(args, "--limit", l)
		}
		g.specs = append(g.specs, proc.Spec{
			Name: fmt.Sprintf("node s%d", i+1), Program: program, Args: args, Dir: dir, Env: append(os.Environ(), env...),
		})
		p, err := proc.Start(ctx, g.specs[i])
		if err != nil {
			return nil, errors.Join(err, g.Stop())
		}
		g.Procs = append(g.Procs, p)
	}
	for i, p := range g.Procs {
		if err := p.WaitReady(ctx, nodeReady(g.HTTP[i], n)); err != nil {
			return nil, errors.Join(err, g.Stop())
		}
	}
	return g, nil
}

// StartAgain starts node i, which has ended, and waits until it is ready.
func (g *Group) StartAgain(ctx context.Context, i int) error {
	spec := g.specs[i]
	spec.Args = append(slices.Clone(spec.Args), "--join", g.Bind[(i+1)%len(g.Bind)])
	p, err := proc.Start(ctx, spec)
	if err != nil {
		return err
	}
	g.Procs[i] = p
	return p.WaitReady(ctx, nodeReady(g.HTTP[i], len(g.HTTP)))
}

// nodeReady calls whether a node is ready and counts as many members as there are.
func nodeReady(addr string, members int) func(context.Context) error {
	ready := proc.HTTPReady("http://" + addr + "/readyz")
	return func(ctx context.Context) error {
		if err := ready(ctx); err != nil {
			return err
		}
		var seen struct {
			Members []json.RawMessage `json:"members"`
		}
		if err := proc.GetJSON(ctx, "http://"+addr+"/v1/cluster", &seen); err != nil {
			return err
		}
		if len(seen.Members) != members {
			return fmt.Errorf("%s sees %d of %d members", addr, len(seen.Members), members)
		}
		return nil
	}
}
