package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/lib/costs"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/server/internal/config"
)

// The levels of a finding.
const (
	levelProblem = "problem" // should be fixed
	levelNote    = "note"    // may be intended
)

// finding is the result of one check, in the format of the HTTP API.
type finding = bodies.Finding

// problemf returns a finding of the level levelProblem. The format describes what is wrong.
func problemf(check, advice, format string, args ...any) finding {
	text := fmt.Sprintf(format, args...)
	return finding{Check: check, Level: levelProblem, Nodes: []string{}, Problem: text, Advice: advice}
}

// notef is like problemf, with the level levelNote.
func notef(check, advice, format string, args ...any) finding {
	f := problemf(check, advice, format, args...)
	f.Level = levelNote
	return f
}

// invalidFindings returns one finding for each validation error from config.Sources.Config or preflight.
func invalidFindings(err error) []finding {
	const advice = "Correct the configuration, and verify it with jatah check."
	problems, ok := errors.AsType[config.Problems](err)
	if !ok {
		return []finding{problemf("config", advice, "%v", err)}
	}
	return convert.All(problems, func(p config.Problem) finding { return problemf("config", advice, "%v", p) })
}

const (
	// shortGrace is too short for a restart. Noticing a crash alone takes up to eight seconds.
	shortGrace = 15 * time.Second
	// longForwardTimeout is longer than callers of a limiter are willing to wait.
	longForwardTimeout = time.Second
	// longLimit is the period from which a limit's usage should survive a stop of all nodes.
	longLimit = time.Hour
)

// ConfigFindings returns the risks of a valid configuration. It does not repeat what `jatah check` prints about it.
func ConfigFindings(sources *config.Sources, cfg *config.Config) (all []bodies.Finding) {
	if cfg.Node.Bind != "" || len(cfg.Node.Servers) > 0 {
		all = append(all, secretFindings(sources, cfg)...)
		all = append(all, clusterFindings(cfg)...)
	}
	all = append(all, stateFindings(cfg)...)
	for _, l := range cfg.Limits {
		all = append(all, limitFindings(cfg, l)...)
	}
	return all
}

func secretFindings(sources *config.Sources, cfg *config.Config) (all []finding) {
	if cfg.Node.Insecure && len(cfg.Node.Secrets()) == 0 {
		all = append(all, problemf("secret",
			"Set cluster.secret_file (generate the secret with: openssl rand -base64 32) and remove insecure.",
			"cluster.insecure is set: anyone who can send packets to %s can join, and read and change the counters.",
			cmp.Or(cfg.Node.Bind, "the servers")))
	}
	path, field := cfg.SecretFile, "cluster.secret_file" // the file that holds the secret, if any
	if path == "" && sources.InFile("cluster.secret") {
		path, field = sources.Path(), "cluster.secret"
	}
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && worldReadable(info.Mode()) {
		all = append(all, problemf("secret",
			fmt.Sprintf("Run: chmod o-rwx %s. If somebody may have read the file, replace the secret.", path),
			"Every user of this machine can read %s, which holds the value of %s (its mode is %04o).", path, field,
			info.Mode().Perm()))
	}
	return all
}

// worldReadable says that every user of the machine may read a file of this mode. Windows has no such modes.
func worldReadable(m fs.FileMode) bool { return runtime.GOOS != "windows" && m.Perm()&0o004 != 0 }

func stateFindings(cfg *config.Config) []finding {
	if cfg.Node.StateDir != "" || cfg.DefaultState || len(cfg.Node.Servers) > 0 {
		return nil
	}
	for _, l := range cfg.Limits {
		if per := l.LongestPeriod(); per >= longLimit {
			return []finding{notef("state", "Set state_dir on every peer and server, to a directory that survives a restart.",
				"The limit %s counts over %v and this node saves nothing: after a stop of all nodes its keys start full.",
				l.Name, per)}
		}
	}
	return nil
}

func clusterFindings(cfg *config.Config) (all []finding) {
	n := &cfg.Node
	if n.Grace != 0 && n.Grace < shortGrace {
		all = append(all,
			problemf("grace", "Leave grace at 60s, or set it above the longest network partition that you expect.",
				"grace is %v: after a network partition of that length, each side may admit the whole limit by itself.",
				n.Grace))
	}
	if n.ForwardTimeout > longForwardTimeout {
		all = append(all, problemf("forward_timeout",
			"Remove forward_timeout. If the nodes are far apart, set cluster.profile to wan.",
			"forward_timeout is %v: requests wait that long when an owner does not answer.", n.ForwardTimeout))
	}
	if len(n.Servers) > 0 { // it never starts a cluster
		return all
	}
	if n.Expect > 0 && len(n.Join) > n.Expect {
		all = append(all,
			problemf("expect", "Set expect to the number of peers or servers, or remove the extra addresses from join.",
				"join lists %d addresses and expect is %d.", len(n.Join), n.Expect))
	}
	if len(n.Join) == 0 {
		all = append(all, notef("join", "On every node, list the other nodes in join.",
			"join is empty: this node finds the others only if they list it. "+
				"It cannot rejoin by itself after a network partition."))
	}
	// Not for two nodes: with expect, neither could start without the other.
	expectSuits := len(n.Join) > 0 && len(n.Join) != 2
	canSplit := n.Expect == 0 && n.Grace != jatah.Never
	if expectSuits && canSplit {
		all = append(all, notef("expect",
			"Set expect to the number of peers or servers, if limits must hold during a long network partition.",
			"expect is not set: a network partition longer than grace gives each side the whole limit."))
	}
	return all
}

func limitFindings(cfg *config.Config, l spec.Spec) (all []finding) {
	if l.Fallback == jatah.FallbackAllow {
		all = append(all, problemf("limits", "Use fallback: local, share or wait, unless you want all requests to pass.",
			"The limit %s has fallback: allow, so all requests pass while the owner of a key does not answer.", l.Name))
	}
	capacity := l.Capacity()
	nodes := max(cfg.Node.Expect, len(cfg.Node.Join))
	needed := int64(nodes)
	if !l.CountsPermits() {
		needed = costs.New(l.Costs).MinSplitBurst(capacity, nodes)
	}
	splitAmongNodes := l.Mode == jatah.Split && cfg.Node.Bind != ""
	if splitAmongNodes && capacity > 0 && capacity < needed {
		all = append(all, problemf("limits", fmt.Sprintf("Use mode: auto, or a burst of at least %d.", needed),
			"The limit %s has mode: split, but works like strict, because its burst of %d cannot give each of %d nodes "+
				"enough for its most expensive request.", l.Name, capacity, nodes))
	}
	return all
}
