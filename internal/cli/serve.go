package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster"
	jatahprom "github.com/jatah-io/jatah/contrib/prometheus"
	"github.com/jatah-io/jatah/dashboard"
	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/internal/config"
	"github.com/jatah-io/jatah/internal/connections"
	"github.com/jatah-io/jatah/middleware"
)

// A stop may take 10 seconds. These steps leave one second to spare.
const (
	// noticeTime is how long the node keeps accepting connections after /readyz has turned to 503. Balancers need that
	// time to move their traffic.
	noticeTime = 500 * time.Millisecond
	// drainTime is for requests that are running.
	drainTime = 3 * time.Second
	// leaveTime is for handing off the node's keys and leaving the cluster.
	leaveTime = 5500 * time.Millisecond
)

// switches has the help texts of the flags without a value.
var switches = map[string]string{
	"cluster.insecure": "allow a cluster port beyond loopback without a secret",
	"insecure_admin":   "without tokens_file, open admin calls to everybody",
	"log_refusals":     "log refused keys, at most one line a second for each limit",
}

// purposes has the help texts of the flags whose field describes only the form of a value.
var purposes = map[string]string{
	"http":         "the address of the HTTP API and the dashboard (default " + config.DefaultHTTP + ")",
	"node":         "a name that is unique in the cluster (default the host name)",
	"cluster.name": "the cluster's name; other clusters are ignored (default jatah)",
	"cluster.bind": "the address for UDP and TCP between nodes (in a cluster, default " + config.DefaultBind +
		")",
	"cluster.sync_interval": "the time between reports to owners; equal on all nodes (default 100ms)",
	"cluster.ask_timeout":   "how long a decision waits for the owner of its key (default 50ms)",
	"cluster.grace": "how long nodes without a majority wait before they start their own cluster, " +
		"or never (default 60s)",
	"tls.client_auth": "with --tls-client-ca: require a certificate, or only request one",
	"tls.min_version": "the oldest allowed version of TLS: 1.2 or 1.3",
}

// settings collects the flags of serve that are fields of the configuration.
type settings struct{ given []config.Setting }

// add records one use of a flag. It joins the uses of a list into one value. Limits stay apart, so a repeated limit is
// noticed.
func (s *settings) add(f config.Flag, value string) error {
	if f.List && f.Name != "limit" {
		for i := range s.given {
			if s.given[i].Field == f.Path {
				s.given[i].Value += "," + value
				return nil
			}
		}
	}
	s.given = append(s.given, config.Setting{Flag: "--" + f.Name, Field: f.Path, Value: value})
	return nil
}

func (s *settings) register(flags *flagSet) {
	for _, f := range config.Flags() {
		usage := cmp.Or(purposes[f.Path], f.Want)
		if f.List {
			usage += "; may be repeated"
		}
		if f.Bool {
			flags.BoolFunc(f.Name, switches[f.Path], func(v string) error { return s.add(f, v) })
			continue
		}
		flags.Func(f.Name, usage, func(v string) error { return s.add(f, v) })
	}
}

func serve(ctx context.Context, c console, args []string) error {
	flags := newFlags("serve", "Runs one node. Without cluster settings, the node runs alone.\n"+
		"Flags override variables (JATAH_HTTP, JATAH_CLUSTER_BIND, ...), and variables override the file.\n"+
		"The node reloads its files when they change, and on SIGHUP.")
	var given settings
	given.register(flags)
	path := flags.String("config", "", "configuration `file`")
	level := slog.LevelInfo
	flags.TextVar(&level, "log-level", level, "lowest `level` to log: debug, info, warn or error")
	format := flags.String("log-format", "text", "text or json")
	if err := flags.parse(c, args, 0); err != nil {
		return err
	}
	log, err := newLogger(c.err, *format, level)
	if err != nil {
		return usageError{"serve", err}
	}
	// Go ends a program that logs to a closed pipe. A node must outlive the collector of its log.
	signal.Ignore(syscall.SIGPIPE)
	// A request to reload must not end a node that is still starting.
	early := make(chan os.Signal, 1)
	signal.Notify(early, syscall.SIGHUP)
	defer signal.Stop(early)
	sources := config.Read(*path, c.environ, given.given)
	if len(sources.Paths()) == 0 {
		signal.Stop(early)
	}
	cfg, err := sources.Config()
	if err != nil {
		return err
	}
	return runUntilTogether(ctx, sources, cfg, log)
}

// runUntilTogether calls runNode, and calls it again if the node meets an older cluster that it must join. The new run
// uses the last applied configuration, because tokens, secrets and certificates may have changed.
func runUntilTogether(ctx context.Context, sources *config.Sources, cfg config.Config, log *slog.Logger) error {
	var last atomic.Pointer[config.Config]
	var met []string
	for {
		err := runNode(ctx, sources, cfg, met, &last, log)
		var apart *cluster.ApartError
		if !errors.As(err, &apart) || ctx.Err() != nil {
			return err
		}
		log.Warn("starting again, to join the older cluster", "member", apart.Node, "address",
			apart.Addr)
		if taken := last.Load(); taken != nil {
			cfg = *taken
		}
		if !slices.Contains(met, apart.Addr) {
			met = append(met, apart.Addr)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(againTime):
		}
	}
}

// againTime lets other nodes notice that this one is gone, and lets its address become free.
const againTime = 200 * time.Millisecond

func newLogger(w io.Writer, format string, level slog.Level) (*slog.Logger, error) {
	options := &slog.HandlerOptions{Level: level}
	switch format {
	case "text":
		return slog.New(slog.NewTextHandler(w, options)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(w, options)), nil
	}
	return nil, fmt.Errorf("--log-format %q is neither text nor json", format)
}

// runNode serves until ctx ends or serving fails. It stores each reloaded configuration in last. met are extra seeds
// from earlier runs. They stay out of cfg, or a reload would see a change of cluster.join.
func runNode(
	ctx context.Context, sources *config.Sources, cfg config.Config, met []string, last *atomic.Pointer[config.Config],
	log *slog.Logger,
) error {
	hangup := hangups(sources)
	defer signal.Stop(hangup)
	started := cfg
	cfg.Node.Join = slices.Concat(cfg.Node.Join, met)
	bare, err := net.Listen("tcp", cfg.HTTP)
	if err != nil {
		return bindError(err, cfg.HTTP, "--http, JATAH_HTTP or http in the file")
	}
	pool := newPool(cfg, log)
	ln := pool.Listen(bare, connections.HTTP)
	g := &gate{}
	srv := httpapi.NewServer(g, log)
	var certs *certificates
	if cfg.TLS != nil {
		certs = newCertificates(cfg.TLS, log)
		srv.TLSConfig = certs.config()
	}
	failed := make(chan error, 1)
	go func() { failed <- serveOn(srv, ln) }()
	defer srv.Close()
	log.Info("answering HTTP", "http", ln.Addr().String(), "tls", cfg.TLS != nil)
	advise(cfg, log)
	redis, err := listenRedis(&cfg, pool)
	if err != nil {
		return err
	}
	defer redis.close()

	cfg.Node.HTTP, cfg.Node.Version, cfg.Node.Logger = ln.Addr().String(), readVersion().short(), log
	node, err := startNode(connections.NewContext(ctx, pool), cfg)
	switch {
	case err != nil && ctx.Err() != nil:
		log.Info("stopped before the node had joined")
		return nil
	case err != nil:
		return err
	}
	redis.start(node, cfg, certs, log)
	limitMemory(cfg.Node.MaxMemory, log)
	go paceCollector(ctx)
	reload := newReloader(node, sources, started, log)
	reload.taken = func(next config.Config) { last.Store(&next) }
	var api *httpapi.Handler
	ofEdge := jatahprom.NewEdgeCollector(func() *middleware.Edge { return api.Edge() }) // scraped through api only
	collectors := []prometheus.Collector{reload.counters, ofEdge,
		newAccessMetrics(pool, func() *httpapi.Handler { return api })}
	if certs != nil {
		collectors = append(collectors, certs)
		reload.parts = append(reload.parts, certs.prepare)
		reminding, stop := context.WithCancel(ctx)
		defer stop()
		go certs.run(reminding)
	}
	page := dashboard.New(node)
	defer page.Close()
	srv.RegisterOnShutdown(page.Close) // open streams would delay the shutdown
	api = httpapi.New(node,
		httpapi.Config{Dashboard: page, Metrics: jatahprom.Handler(node, cfg.Node.Version, collectors...), Logger: log,
			LogRefusals: cfg.LogRefusals, Access: cfg.Access(), RepeatBytes: repeatBytes(cfg.Node.MaxMemory)})
	rules := edgePart{api: api, node: node, log: log, logRefusals: cfg.LogRefusals}
	if err := rules.set(cfg.Edge); err != nil {
		return errors.Join(err, node.Close())
	}
	access := accessPart{api: api, log: log}
	reload.parts = append(reload.parts, rules.prepare, access.prepare, redis.prepare, changeSecrets(node, log))
	defer reload.start(ctx, hangup)()
	g.open(api)
	log.Info("joined", "node", node.Name(), "cluster", cmp.Or(node.Addr(), "none"), "limits", len(cfg.Limits))
	if node.WaitReady(ctx) == nil { // otherwise the node or ctx has ended, see below
		log.Info("ready", "node", node.Name(), "http", ln.Addr().String())
	}

	select {
	case <-node.Done():
		return errors.Join(node.Err(), node.Close())
	case err := <-failed:
		return errors.Join(fmt.Errorf("serving HTTP on %s: %w", ln.Addr(), err), node.Close())
	case <-ctx.Done():
		return stop(node, g, srv, redis, log)
	}
}

// serveOn answers until the server is closed.
func serveOn(srv *http.Server, ln net.Listener) error {
	if srv.TLSConfig != nil {
		return srv.ServeTLS(ln, "", "")
	}
	return srv.Serve(ln)
}

// startNode joins the cluster with the limits defined. It does not wait until the node is ready.
func startNode(ctx context.Context, cfg config.Config) (*jatah.Node, error) {
	cfg.Node.Limits = cfg.Limits
	node, err := jatah.Open(ctx, cfg.Node)
	if err != nil {
		return nil, bindError(err, cfg.Node.Bind, "--bind, JATAH_CLUSTER_BIND or bind under cluster in the file")
	}
	return node, nil
}

// bindError explains why the node cannot listen, and names the setting to change. Other errors stay as they are.
func bindError(err error, address, setting string) error {
	var op *net.OpError
	switch {
	case !errors.As(err, &op) || op.Op != "listen":
		return err
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf(
			"cannot listen on %s: another process uses this address; stop it or choose another address with %s",
			address, setting)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("cannot listen on %s: this machine has no such address; choose another with %s", address,
			setting)
	case errors.Is(err, syscall.EACCES):
		return fmt.Errorf("cannot listen on %s: not permitted; choose a port from 1024 up with %s", address, setting)
	}
	return fmt.Errorf("cannot listen on %s: %w; choose another address with %s", address, op.Err, setting)
}

// stop tells the balancers, lets running requests finish, and leaves.
func stop(node *jatah.Node, g *gate, srv *http.Server, redis *redisPort, log *slog.Logger) error {
	log.Info("stopping: /readyz says 503")
	g.leave()
	srv.SetKeepAlivesEnabled(false)
	time.Sleep(noticeTime)

	drain, cancel := context.WithTimeout(context.Background(), drainTime)
	defer cancel()
	drained := make(chan error)
	go func() { drained <- redis.server.Shutdown(drain) }()
	if err := errors.Join(srv.Shutdown(drain), <-drained); err != nil {
		log.Warn("requests were cut off", "after", drainTime, "error", err)
		srv.Close()
	}
	leave, cancel := context.WithTimeout(context.Background(), leaveTime)
	defer cancel()
	if err := node.Shutdown(leave); err != nil {
		// The members will notice that the node is gone. The service manager asked for this stop, so it is no failure.
		log.Warn("stopped before all usage was handed over or saved", "error", err)
	}
	log.Info("stopped")
	return nil
}
