package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/jatah-io/jatah/internal/config"
	"github.com/jatah-io/jatah/internal/server"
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
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP)
	defer signal.Stop(hangup)
	sources := config.Read(*path, c.environ, given.given)
	if len(sources.Paths()) == 0 {
		signal.Stop(hangup) // there is nothing to reload, so SIGHUP ends the node
	}
	cfg, err := sources.Config()
	if err != nil {
		return err
	}
	return server.Run(ctx, server.Options{
		Sources: sources, Config: cfg, Version: readVersion().short(), Hangup: hangup, Logger: log,
	})
}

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
