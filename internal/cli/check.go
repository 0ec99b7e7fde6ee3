package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/internal/config"
	"github.com/jatah-io/jatah/internal/openfiles"
	"github.com/jatah-io/jatah/internal/server"
)

const checkHelp = `Reads the file, the variables and the flags as serve does. It prints the settings, or every mistake.
Run it where the node will run, because it tries the addresses and the state directory.
For advice on a valid configuration, run: jatah doctor --config FILE`

func check(ctx context.Context, c console, args []string) error {
	flags := newFlags("check", checkHelp)
	var given settings
	given.register(flags)
	named := flags.String("config", "", "configuration `file`, as for serve")
	if err := flags.parse(c, args, optionalArgument); err != nil {
		return err
	}
	path := cmp.Or(flags.Arg(0), *named)
	ours := func(variable string) bool { return strings.HasPrefix(variable, "JATAH_") }
	switch {
	case flags.NArg() == 1 && *named != "":
		return usageError{"check", errors.New("name one file, as an argument or with --config")}
	case path == "" && len(given.given) == 0 && !slices.ContainsFunc(c.environ, ours):
		return usageError{"check", errors.New("nothing to check: name a FILE, or set JATAH_ variables or flags")}
	}
	sources := config.Read(path, c.environ, given.given)
	cfg, err := sources.Config()
	if err != nil {
		return err
	}
	if err := checkMachine(ctx, &cfg); err != nil {
		return err
	}
	var description strings.Builder
	if err := describeConfig(&description, sources, cfg); err != nil {
		return err
	}
	fmt.Fprintf(c.out, "%s: ok\n%s", cmp.Or(path, "variables and flags"), &description)
	return nil
}

// checkMachine tries the settings that depend on the machine, and adds to cfg.Warnings.
// What depends on the user is only a warning, because a node often runs as another user.
func checkMachine(ctx context.Context, cfg *config.Config) error {
	warn := func(format string, args ...any) { cfg.Warnings = append(cfg.Warnings, fmt.Sprintf(format, args...)) }
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	for _, l := range cfg.Listeners() {
		host, _, _ := net.SplitHostPort(l.Address)
		ln, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, "0")) // a node may have the port
		if err != nil {
			return server.ExplainListen(err, l.Address, l.Field)
		}
		ln.Close()
	}
	if host := seedHost(cfg.Node.Advertise); host != "" {
		if _, err := net.DefaultResolver.LookupHost(ctx, host); err != nil {
			return fmt.Errorf("cluster.advertise: %w; write an address, or a name that resolves here", err)
		}
	}
	if n := cfg.Node; n.Bind != "" { // only a warning, because files are also checked on hosts without a network
		c := cluster.Config{Name: n.Node, Bind: n.Bind, Advertise: n.Advertise, Join: n.Join, Insecure: true}
		if err := cluster.CheckAddresses(ctx, c); err != nil {
			warn("serve would fail on this host: %v", err)
		}
	}
	if room := openfiles.ForClients(); cfg.MaxConnections > room {
		warn("max_connections: the limit of open files allows only %d here; raise ulimit -n or LimitNOFILE", room)
	}
	dir := cfg.Node.StateDir
	if dir == "" {
		return nil
	}
	switch f, err := os.CreateTemp(existingPart(dir), ".jatah-check-*"); {
	case errors.Is(err, fs.ErrPermission):
		warn("serve would fail for this user: state_dir: cannot write to %s", dir)
		return nil
	case err != nil:
		return fmt.Errorf("state_dir: cannot write to %s: %w; name a writable directory", dir, reason(err))
	default:
		return errors.Join(f.Close(), os.Remove(f.Name()))
	}
}

// existingPart returns the path, or its nearest parent that exists. A node creates the rest.
func existingPart(path string) string {
	for {
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) || path == filepath.Dir(path) {
			return path
		}
		path = filepath.Dir(path)
	}
}

// describeConfig prints the settings. It fails if the rules of the edge cannot be built.
func describeConfig(w io.Writer, sources *config.Sources, cfg config.Config) error {
	fmt.Fprintf(w, "node %s, HTTP on %s, %s\n", cfg.Node.Node, cfg.HTTP, describeCluster(cfg))
	describeRedis(w, cfg.Redis)
	describeAccess(w, cfg)
	if files := sources.LimitFiles(); cfg.LimitsDir != "" {
		fmt.Fprintf(w, "limits also from %s: %s\n", cfg.LimitsDir, cmp.Or(strings.Join(files, ", "), "no files yet"))
	}
	if len(cfg.Limits) == 0 && cfg.Redis.Address == "" {
		fmt.Fprintln(w, "no limits: each take must bring its own definition, such as 100/min,burst=20")
	}
	for _, l := range cfg.Limits {
		fmt.Fprintf(w, "limit %s: %s\n", l.Name, describeLimit(l))
		for _, line := range describeParts(l) {
			fmt.Fprintf(w, "  %s\n", line)
		}
	}
	return checkEdge(w, cfg)
}

func describeCluster(cfg config.Config) string {
	if cfg.Node.Bind == "" {
		return "alone, without a cluster"
	}
	text := "cluster on " + cfg.Node.Bind
	if len(cfg.Node.Join) > 0 {
		text += ", joins " + strings.Join(cfg.Node.Join, " ")
	}
	switch n := len(cfg.Node.Secrets); {
	case n == 1:
		return text + ", encrypted"
	case n > 1:
		return fmt.Sprintf("%s, encrypted, %d secrets accepted", text, n)
	}
	return text + ", not encrypted"
}

// describeAccess prints the TLS settings, the number of tokens and the warnings.
func describeAccess(w io.Writer, cfg config.Config) {
	if t := cfg.TLS; t != nil {
		clients := ""
		if t.ClientCAs != nil {
			clients = ", clients may show a certificate"
			if t.ClientAuth == config.RequireCertificate {
				clients = ", clients need a certificate"
			}
		}
		fmt.Fprintf(w, "TLS with a certificate until %s%s\n", t.Certificate.Leaf.NotAfter.UTC().Format(time.RFC3339),
			clients)
	}
	if cfg.Tokens != nil {
		fmt.Fprintf(w, "callers need one of %d tokens\n", cfg.Tokens.Len())
	}
	for _, text := range server.Warnings(cfg) {
		fmt.Fprintf(w, "warning: %s\n", text)
	}
}

// describeRedis is what check says of the port.
func describeRedis(w io.Writer, port config.Redis) {
	if port.Address == "" {
		return
	}
	mode := jatah.Hybrid
	if port.Strict {
		mode = jatah.Strict
	}
	fmt.Fprintf(w, "Redis port on %s, mode %s\n", port.Address, mode)
}
