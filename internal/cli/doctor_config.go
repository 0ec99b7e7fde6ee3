package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/config"
)

const (
	// shortGrace is too short for a restart. Noticing a crash alone takes up to eight seconds.
	shortGrace = 15 * time.Second
	// longAsk is longer than callers of a limiter are willing to wait.
	longAsk = time.Second
	// longLimit is the period from which a limit's usage should survive a stop of all nodes.
	longLimit = time.Hour
	// leastSpace leaves room for a state file and its replacement.
	leastSpace = 64 << 20
)

// configFindings returns the risks of a valid configuration.
func configFindings(sources *config.Sources, cfg *config.Config) (all []finding) {
	all = append(all, secretFindings(sources, cfg)...)
	all = append(all, stateFindings(cfg)...)
	if cfg.Node.Bind != "" {
		all = append(all, clusterFindings(cfg)...)
	}
	for _, l := range cfg.Limits {
		all = append(all, limitFindings(cfg, l)...)
	}
	if len(cfg.Limits) == 0 && cfg.Redis.Address == "" {
		all = append(all, noteOf("limits", "Define limits in the file, in limits_dir, or over the API.",
			"There are no limits: each take must bring its own definition, such as 100/min,burst=20."))
	}
	return all
}

func secretFindings(sources *config.Sources, cfg *config.Config) (all []finding) {
	if cfg.Node.Bind == "" {
		return nil
	}
	if cfg.Node.Insecure && len(cfg.Node.Secrets) == 0 {
		all = append(all, problemOf("secret",
			"Set cluster.secret_file (make the secret with: openssl rand -base64 32) and remove insecure.",
			"cluster.insecure is set: anyone who can send packets to %s can join, and read and change the counters.",
			cfg.Node.Bind))
	}
	path, field := cfg.SecretFile, "cluster.secret_file"
	for _, f := range []string{"cluster.secret", "cluster.secrets"} {
		if path == "" && sources.InFile(f) {
			path, field = sources.Path(), f
		}
	}
	if path == "" {
		return all
	}
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && othersRead(info.Mode()) {
		all = append(all, problemOf("secret",
			fmt.Sprintf("Run: chmod o-rwx %s. If somebody may have read the file, replace the secret.", path),
			"Every user of this machine can read %s, which holds the value of %s (its mode is %04o).", path, field,
			info.Mode().Perm()))
	}
	return all
}

// othersRead says that every user of the machine may read a file of this mode. Windows has no such modes.
func othersRead(m fs.FileMode) bool { return runtime.GOOS != "windows" && m.Perm()&0o004 != 0 }

func stateFindings(cfg *config.Config) []finding {
	dir := cfg.Node.StateDir
	if dir == "" {
		for _, l := range cfg.Limits {
			if per := longest(l); per >= longLimit {
				return []finding{noteOf("state", "Set state_dir on every node, to a directory that survives a restart.",
					"The limit %s counts over %v and state_dir is not set: "+
						"after a stop of all nodes its keys start full.", l.Name, per)}
			}
		}
		return nil
	}
	return directoryFindings(dir)
}

// longest returns the longest period among the limit's rates.
func longest(l jatah.Limit) (per time.Duration) {
	if l.Algorithm == jatah.Concurrency {
		return 0
	}
	for _, r := range append([]jatah.Rate{l.Rate}, l.Rates...) {
		if r.Count > 0 {
			per = max(per, r.Per)
		}
	}
	return per
}

// directoryFindings writes and renames a file in state_dir, as a node does.
func directoryFindings(dir string) (all []finding) {
	in := existingPart(dir)
	advice := "Let the service's user write to the directory: use StateDirectory= in systemd, " +
		"fsGroup in Kubernetes, or chown."
	f, err := os.CreateTemp(in, ".jatah-doctor-*")
	if err != nil {
		return []finding{problemOf("state", advice, "This user cannot write to %s, where state_dir is: %v.", in,
			reason(err))}
	}
	name := f.Name()
	defer os.Remove(name)
	_, err = f.WriteString("x")
	if e := f.Close(); err == nil {
		err = e
	}
	if err == nil {
		renamed := name + ".renamed"
		if err = os.Rename(name, renamed); err == nil {
			err = os.Remove(renamed)
		}
	}
	if err != nil {
		all = append(all, problemOf("state", "Use a directory of an ordinary local file system.",
			"A file in %s cannot be written and renamed: %v.", in, reason(err)))
	}
	if free, ok := freeSpace(in); ok && free < leastSpace {
		all = append(all,
			problemOf("state", "Free some disk space, or use another directory.", "%s has %d MiB left.", in, free>>20))
	}
	return all
}

// reason removes the name of the temporary file from an error.
func reason(err error) error {
	if p := (*fs.PathError)(nil); errors.As(err, &p) {
		return p.Err
	}
	return err
}

func clusterFindings(cfg *config.Config) (all []finding) {
	n := &cfg.Node
	if n.Grace != 0 && n.Grace < shortGrace {
		all = append(all,
			problemOf("grace", "Leave grace at 60s, or set it above the longest network partition that you expect.",
				"grace is %v: after a network partition of that length, each side may admit the whole limit by itself.",
				n.Grace))
	}
	if n.AskTimeout > longAsk {
		all = append(all, problemOf("ask_timeout", "Leave ask_timeout at 50ms, or set it to a few round trips.",
			"ask_timeout is %v: requests wait that long when an owner does not answer.", n.AskTimeout))
	}
	if n.Expect > 0 && len(n.Join) > n.Expect {
		all = append(all,
			problemOf("expect", "Set expect to the number of nodes, or remove the extra addresses from join.",
				"join lists %d addresses and expect is %d.", len(n.Join), n.Expect))
	}
	if len(n.Join) == 0 {
		all = append(all, noteOf("join", "On every node, list the other nodes in join.",
			"join is empty: this node finds the others only if they list it. "+
				"It cannot rejoin by itself after a network partition."))
	}
	// Not for two nodes: with expect, neither could start without the other.
	if len(n.Join) > 0 && len(n.Join) != 2 && n.Expect == 0 && n.Grace != jatah.Never {
		all = append(all, noteOf("expect",
			"Set expect to the number of nodes, if limits must hold during a long network partition.",
			"expect is not set: a network partition longer than grace gives each side the whole limit."))
	}
	return all
}

func limitFindings(cfg *config.Config, l jatah.Limit) (all []finding) {
	if l.DryRun {
		all = append(all, noteOf("limits", "Remove dry_run when you are ready to enforce the limit.",
			"The limit %s is in dry run: it counts requests but refuses nothing.", l.Name))
	}
	if l.Fallback == jatah.FallbackAllow {
		all = append(all, problemOf("limits", "Use fallback: share, or wait, unless you want all requests to pass.",
			"The limit %s has fallback: allow, so all requests pass while the owner of a key does not answer.", l.Name))
	}
	most := l.Capacity()
	if most == 0 && l.Algorithm != jatah.Concurrency {
		all = append(all, noteOf("limits", "Set another rate if that is not intended.",
			"The limit %s has rate 0: it refuses everything.", l.Name))
	}
	nodes := int64(max(cfg.Node.Expect, len(cfg.Node.Join)))
	if l.Mode == jatah.Split && cfg.Node.Bind != "" && most > 0 && most < nodes {
		all = append(all, problemOf("limits", "Use mode: hybrid, or a burst of at least the number of nodes.",
			"The limit %s is split and lets %d through at once, so some of the %d nodes get no tokens.",
			l.Name, most, nodes))
	}
	return all
}

// seedHost returns the host name of a seed. It returns "" for an IP address or an SRV name.
func seedHost(seed string) string {
	if strings.Contains(seed, "://") {
		return ""
	}
	host, _, err := net.SplitHostPort(seed)
	if err != nil {
		host = seed
	}
	if net.ParseIP(strings.Trim(host, "[]")) != nil {
		return ""
	}
	return host
}
