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

	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/launch"
)

// build puts the program jatah into dir, and ratelimit's service_cmd too unless it cannot be downloaded. Call it in
// the directory of this module.
func build(ctx context.Context, dir string) (withPeer bool, err error) {
	if _, err := launch.Build(ctx, "../../../server/envoy", "./cmd/jatah", dir); err != nil {
		return false, err
	}
	const unavailable = 3 // the script's exit code after it has printed SKIPPED
	download := exec.CommandContext(ctx, "../../../.ci/download-peer", "ratelimit")
	download.Stdout, download.Stderr = os.Stderr, os.Stderr
	err = download.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == unavailable {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("downloading envoyproxy/ratelimit: %w", err)
	}
	_, err = launch.Build(ctx, "ratelimit", "github.com/envoyproxy/ratelimit/src/service_cmd", dir)
	return true, err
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
	launch.Cluster
	conns []*grpc.ClientConn // one for each server
}

func (s *service) stop() {
	for _, conn := range s.conns {
		_ = conn.Close()
	}
	for _, p := range s.Procs {
		_ = p.Kill() // fails only if the process has ended
	}
}

// call sends a request to server number n, modulo the number of servers.
func (s *service) call(ctx context.Context, n int, r *rls.RateLimitRequest) (*rls.RateLimitResponse, error) {
	return rls.NewRateLimitServiceClient(s.conns[n%len(s.conns)]).ShouldRateLimit(ctx, r)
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
	free, err := proc.Addresses(4)
	if err != nil {
		return err
	}
	redis := free[3]
	if err := s.Add(ctx, launch.RedisSpec(s.dir, redis)); err != nil {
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
	program := filepath.Join(s.programs, "service_cmd")
	if err := s.Add(ctx, proc.Spec{Program: program, Env: env, Dir: s.dir, Ready: launch.TCPReady(free[0])}); err != nil {
		return err
	}
	return s.connect(free[0])
}

const nodeSettings = `envoy:
  config: [%q]
  all_or_none: %t
  headers: %t
`

// startJatah starts a cluster, and returns when it has settled. The text more is added to its configuration file.
func (s *service) startJatah(ctx context.Context, nodes int, more string) error {
	envoy, err := proc.Addresses(nodes)
	if err != nil {
		return err
	}
	file := filepath.Join(s.dir, "jatah-"+portOf(envoy[0])+".yaml")
	text := fmt.Sprintf(nodeSettings, filepath.Join(s.dir, "config"), s.allOrNone, s.headers)
	if err := os.WriteFile(file, []byte(text+more), 0o644); err != nil {
		return err
	}
	common := proc.Spec{Program: filepath.Join(s.programs, "jatah"), Args: []string{"--config", file}, Dir: s.dir}
	c, err := launch.Start(ctx, nodes, common, func(c *launch.Cluster, i int) []string {
		return append(launch.JoinAll(c, i), "--envoy", envoy[i])
	})
	if err != nil {
		return err
	}
	s.Cluster = *c
	for _, address := range envoy {
		err = errors.Join(err, s.connect(address))
	}
	return err
}
