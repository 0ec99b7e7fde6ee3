package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/jatah-io/jatah/internal/proc"
)

// build puts the program jatah into dir, and ratelimit too unless it cannot be downloaded. Call it in the directory
// of this module.
func build(ctx context.Context, dir string) (withPeer bool, err error) {
	if err := goBuild(ctx, "../..", "./cmd/jatah", filepath.Join(dir, "jatah")); err != nil {
		return false, err
	}
	const unavailable = 3 // the script's exit code after it has printed SKIPPED
	download := exec.CommandContext(ctx, "../../.ci/download-peer", "ratelimit")
	download.Stdout, download.Stderr = os.Stderr, os.Stderr
	err = download.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == unavailable {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("downloading envoyproxy/ratelimit: %w", err)
	}
	const peer = "github.com/envoyproxy/ratelimit/src/service_cmd"
	return true, goBuild(ctx, "ratelimit", peer, filepath.Join(dir, "ratelimit"))
}

func goBuild(ctx context.Context, module, pkg, program string) error {
	out, err := exec.CommandContext(ctx, "go", "-C", module, "build", "-o", program, pkg).CombinedOutput()
	if err != nil {
		return fmt.Errorf("building %s: %w\n%s", pkg, err, out)
	}
	return nil
}

// A setup is what the servers of one comparison have in common.
type setup struct {
	programs  string // the directory that build has filled
	dir       string // for logs and settings; its folder config holds the rules
	allOrNone bool
	headers   bool
}

func (s setup) writeRules(files ...string) error {
	dir := filepath.Join(s.dir, "config")
	errs := []error{os.Mkdir(dir, 0o755)}
	for i, text := range files {
		errs = append(errs, os.WriteFile(filepath.Join(dir, fmt.Sprint(i, ".yaml")), []byte(text), 0o644))
	}
	return errors.Join(errs...)
}

// A service is the processes that answer ShouldRateLimit together. Call stop at the end, also after a failed start.
type service struct {
	setup
	processes []*proc.Process
	conns     []*grpc.ClientConn // one for each server
	redis     string             // the address of Redis, or of a node's Redis port
}

func (s *service) stop() {
	for _, conn := range s.conns {
		_ = conn.Close()
	}
	for _, p := range s.processes {
		_ = p.Kill() // fails only if the process has ended
	}
}

// call sends a request to server number n, modulo the number of servers.
func (s *service) call(ctx context.Context, n int, r *rls.RateLimitRequest) (*rls.RateLimitResponse, error) {
	return rls.NewRateLimitServiceClient(s.conns[n%len(s.conns)]).ShouldRateLimit(ctx, r)
}

func (s *service) run(ctx context.Context, spec proc.Spec) error {
	spec.Dir = s.dir
	p, err := proc.Start(ctx, spec)
	if err != nil {
		return err
	}
	s.processes = append(s.processes, p)
	return nil
}

func (s *service) connect(address string) error {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	s.conns = append(s.conns, conn)
	return nil
}

func portOf(address string) string { return strings.TrimPrefix(address, "127.0.0.1:") }

// startWithRedis starts Redis, and envoyproxy/ratelimit before it. Each of env is a further setting "NAME=value".
func (s *service) startWithRedis(ctx context.Context, env ...string) error {
	free, err := proc.Addresses(1)
	if err != nil {
		return err
	}
	s.redis = free[0]
	args := []string{"--bind", "127.0.0.1", "--port", portOf(s.redis), "--save", "", "--dir", s.dir}
	if err := s.run(ctx, proc.Spec{Program: "redis-server", Args: args, Ready: proc.TCPReady(s.redis)}); err != nil {
		return err
	}
	return s.startRatelimit(ctx, s.redis, env...)
}

// startRatelimit starts envoyproxy/ratelimit, which keeps its counters at the address redis.
func (s *service) startRatelimit(ctx context.Context, redis string, env ...string) error {
	free, err := proc.Addresses(3)
	if err != nil {
		return err
	}
	env = append(env,
		"GRPC_HOST=127.0.0.1", "GRPC_PORT="+portOf(free[0]),
		"HOST=127.0.0.1", "PORT="+portOf(free[1]),
		"DEBUG_HOST=127.0.0.1", "DEBUG_PORT="+portOf(free[2]),
		"REDIS_SOCKET_TYPE=tcp", "REDIS_TYPE=single", "REDIS_URL="+redis,
		"RUNTIME_ROOT="+s.dir, "RUNTIME_WATCH_ROOT=false", "DISABLE_STATS=true", "LOG_LEVEL=WARN",
		fmt.Sprint("STOP_CACHE_KEY_INCREMENT_WHEN_OVERLIMIT=", s.allOrNone),
		fmt.Sprint("LIMIT_RESPONSE_HEADERS_ENABLED=", s.headers))
	spec := proc.Spec{Program: filepath.Join(s.programs, "ratelimit"), Env: env, Ready: proc.TCPReady(free[0])}
	if err := s.run(ctx, spec); err != nil {
		return err
	}
	return s.connect(free[0])
}

const nodeSettings = `envoy:
  bind: %s
  config: [%q]
  all_or_none: %t
  headers: %t
`

// startJatah starts a cluster, and returns when it has settled. The text more is added to each configuration file.
func (s *service) startJatah(ctx context.Context, nodes int, more string) error {
	free, err := proc.Addresses(4 * nodes)
	if err != nil {
		return err
	}
	web, gossip, envoy, redis := free[:nodes], free[nodes:2*nodes], free[2*nodes:3*nodes], free[3*nodes:]
	s.redis = redis[0]
	for i := range nodes {
		file := filepath.Join(s.dir, "jatah-"+portOf(envoy[i])+".yaml")
		text := fmt.Sprintf(nodeSettings, envoy[i], filepath.Join(s.dir, "config"), s.allOrNone, s.headers)
		if err := os.WriteFile(file, []byte(text+more), 0o644); err != nil {
			return err
		}
		args := []string{"serve", "--config", file, "--node", fmt.Sprint("n", i),
			"--http", web[i], "--bind", gossip[i], "--redis", redis[i]}
		if nodes > 1 {
			args = append(args, "--expect", fmt.Sprint(nodes), "--join", strings.Join(gossip, ","))
		}
		if err := s.run(ctx, proc.Spec{Program: filepath.Join(s.programs, "jatah"), Args: args}); err != nil {
			return err
		}
	}
	for i, p := range s.processes {
		if err := p.WaitReady(ctx, proc.HTTPReady("http://"+web[i]+"/readyz")); err != nil {
			return err
		}
		if nodes > 1 {
			err = p.WaitReady(ctx, settled(web[i], nodes))
		}
		if err := errors.Join(err, s.connect(envoy[i])); err != nil {
			return err
		}
	}
	return nil
}

// settled succeeds when a node has a view of all nodes, a lease, and no handoff.
func settled(address string, nodes int) func(context.Context) error {
	return func(ctx context.Context) error {
		var view struct {
			K, Handoffs int
			Lease       int `json:"lease_ms"`
		}
		if err := proc.GetJSON(ctx, "http://"+address+"/v1/cluster", &view); err != nil {
			return err
		}
		if view.K != nodes || view.Lease <= 0 || view.Handoffs > 0 {
			return fmt.Errorf("the cluster has not settled: %+v", view)
		}
		return nil
	}
}
