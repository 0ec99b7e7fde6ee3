package jatah_test

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/jatah-io/jatah"

// blocks are the building blocks that the parts of hybrid share.
const blocks = "internal/budget internal/invariant internal/keytable internal/lazymap internal/roundtrip " +
	"internal/wire hybrid/internal/index hybrid/internal/varint"

// engine is what a node is made of.
const engine = "bucket ring cluster cluster/fanout hybrid hybrid/spec internal/errtext"

// frontEnd is the node as our front ends and the server use it: the facade, its implementation, and their types.
const frontEnd = ". inspect bucket cluster/fanout hybrid hybrid/spec internal/node internal/node/errs " +
	"internal/node/keys internal/node/parts internal/errtext internal/words"

// public is the API of a node that any program has.
const public = ". inspect"

// testNode starts nodes for tests.
const testNode = "internal/testkit/testnode"

// layers is the whole architecture: each package, and which of ours it may import. The first row that matches counts.
// "." is the root. A name that ends in /... stands for a package and those below it, which may import each other.
var layers = []struct{ pkg, may string }{
	// Layer 1: building blocks. They know nothing of a node.
	{"bucket", "internal/errtext"},
	{"ring", ""},
	{"internal/budget", "internal/invariant"},
	{"internal/connections", ""},
	{"internal/costs", "internal/normalize"},
	{"internal/decode", "bucket internal/errtext internal/words"},
	{"internal/errtext", ""},
	{"internal/invariant", ""},
	{"internal/keytable", "internal/budget internal/words"},
	{"internal/lazymap", ""},
	{"internal/mirror", ""},
	{"internal/roundtrip", ""},
	{"internal/normalize", ""},
	{"internal/topk", ""},
	{"internal/wire", ""},
	{"internal/words", ""},
	{"server/internal/yamltree", "internal/decode"},

	// Layer 2: cluster carries bytes and hybrid decides. Neither knows the other.
	{"cluster", "ring cluster/internal/... internal/connections internal/errtext internal/roundtrip internal/wire"},
	{"cluster/fanout", "cluster internal/lazymap"},
	{"cluster/internal/datagram", ""},
	{"cluster/internal/transport", "cluster/internal/datagram internal/connections internal/lazymap"},
	{"cluster/simnet", ""},
	{"hybrid/spec", "bucket internal/costs internal/decode internal/errtext internal/mirror internal/words"},
	{"hybrid", blocks + " hybrid/internal/... hybrid/kv hybrid/spec bucket ring " +
		"internal/costs internal/errtext internal/topk internal/words"},
	{"hybrid/internal/index", ""},
	{"hybrid/internal/varint", ""},
	{"hybrid/internal/quota", "bucket hybrid/spec internal/wire"},
	{"hybrid/internal/catalog", blocks + " bucket hybrid/spec hybrid/internal/quota"},
	{"hybrid/internal/stats", "internal/budget internal/topk hybrid/internal/quota"},
	{"hybrid/internal/permit", "internal/budget"},
	{"hybrid/internal/reservation", "internal/wire hybrid/internal/quota"},
	{"hybrid/internal/lease", "internal/wire"},
	{"hybrid/internal/waiting", "hybrid/spec internal/lazymap"},
	{"hybrid/internal/replica", blocks},
	{"hybrid/internal/lowbalance", blocks + " hybrid/internal/replica"},
	{"hybrid/internal/owner", blocks +
		" bucket hybrid/internal/lowbalance hybrid/internal/quota hybrid/internal/replica"},
	{"hybrid/internal/membership", blocks + " ring hybrid/internal/lease hybrid/internal/replica"},
	{"hybrid/internal/grant", blocks + " hybrid/internal/owner"},
	{"hybrid/internal/allowance", blocks + " hybrid/internal/membership" +
		" hybrid/internal/grant hybrid/internal/lowbalance hybrid/internal/owner hybrid/internal/replica"},
	{"hybrid/internal/failover", blocks + " bucket hybrid/internal/owner"},
	{"hybrid/internal/forward", blocks + " hybrid/internal/membership hybrid/internal/owner"},
	{"hybrid/kv", blocks + " bucket ring hybrid/internal/forward hybrid/internal/membership hybrid/internal/owner " +
		"hybrid/internal/quota hybrid/internal/replica hybrid/internal/stats"},

	// Layer 3: the node.
	{"internal/node", engine + " inspect internal/node/... internal/budget internal/lazymap internal/wire internal/words"},
	{"internal/node/...", engine + " internal/lazymap internal/wire"},
	{"inspect", engine + " internal/node/... internal/topk internal/wire internal/words"},
	{".", engine + " inspect internal/mirror internal/node internal/node/errs internal/node/keys"},

	// Layer 4: the front ends.
	{"bandwidth", ". internal/node"},
	{"client", "internal/errtext internal/web/problems"},
	{"internal/web/bodies", "client"},
	{"internal/web/problems", ""},
	{"internal/web/syntax", "internal/words"},
	{"server/internal/uplot", ""},
	{"internal/web/...", "bucket hybrid hybrid/spec inspect"},
	{"middleware/clientip", ""},
	{"middleware", frontEnd + " middleware/clientip internal/web/... internal/normalize"},
	{"contrib/metrics", "inspect hybrid"},
	{"contrib/prometheus", public + " middleware contrib/metrics"},
	{"server/dashboard", frontEnd + " internal/web/problems internal/wire server/internal/uplot"},
	{"internal/limitspec", "bucket hybrid/spec internal/decode internal/errtext internal/node/keys internal/words"},
	{"httpapi", frontEnd + " middleware middleware/clientip internal/web/... internal/connections internal/decode " +
		"internal/limitspec " +
		"client"},
	{"server/envoy/rules", ". bucket internal/decode server/internal/yamltree"},
	{"server/envoy", frontEnd + " server/envoy/rules internal/connections"},
	{"server/redis", frontEnd + " hybrid/kv ring internal/connections server/redis/internal/..."},
	{"server/redis/internal/keyspace/...", ""},
	{"server/redis/internal/socket", "internal/connections"},
	{"server/redis/internal/resp", "server/redis/internal/keyspace"},
	{"server/redis/internal/command", "server/redis/internal/keyspace server/redis/internal/resp"},
	{"server/redis/internal/script", "ring internal/budget " +
		"server/redis/internal/keyspace server/redis/internal/command server/redis/internal/resp"},
	{"server/redis/internal/store", "hybrid/kv ring server/redis/internal/keyspace server/redis/internal/resp"},

	// Layer 5: the server and the CLI.
	{"server/advise/accesslog", "middleware/clientip"},
	{"server/internal/licenses", ""},
	{"server/advise", "bucket middleware/clientip server/advise/accesslog server/internal/uplot"},
	{"server/config", frontEnd + " cluster httpapi middleware/... internal/decode internal/limitspec " +
		"internal/web/syntax server/envoy/rules server/internal/yamltree"},
	{"server/internal/reload", frontEnd + " server/config"},
	{"server/limitsfile", frontEnd + " internal/mirror server/config server/internal/reload"},
	{"server/admin", frontEnd + " contrib/prometheus httpapi middleware server/config server/dashboard " +
		"server/internal/reload"},
	{"server", frontEnd + " cluster server/admin server/internal/reload server/envoy httpapi server/redis " +
		"server/config internal/connections"},
	{"server/doctor", frontEnd + " cluster server/config internal/connections server internal/web/bodies"},
	{"server/demo", "client internal/testkit/envelope internal/testkit/proc"},
	{"server/cli", frontEnd + " client cluster middleware server/config internal/decode server/demo " +
		"server/envoy/rules server/doctor server/internal/licenses server internal/web/bodies " +
		"server/advise/accesslog server/advise"},
	{"cmd/...", "server/cli"},

	// Apart: tools for tests, tests, and examples. Examples use only what any program can use.
	{testNode, ". cluster/simnet hybrid/spec internal/mirror internal/node internal/node/errs"},
	{"internal/testkit/golden", "internal/wire"},
	{"internal/testkit/...", "bucket"},
	{"test/...", ""},
	{"examples/...", public + " bandwidth client cluster/simnet contrib/... httpapi middleware " +
		"server/admin server/limitsfile"},
}

// importers says which of our packages may import a library.
var importers = map[string]string{
	"github.com/buraksezer/consistent": "ring",
	"github.com/envoyproxy/...":        "server/envoy",
	"google.golang.org/grpc/...":       "server/envoy",
	"github.com/getkin/...":            "", // for tests only
	"github.com/goccy/go-yaml/...":     "server/cli server/internal/yamltree",
	"github.com/hashicorp/memberlist":  ". internal/node cluster/...",
	"github.com/prometheus/...":        "contrib/prometheus server server/admin examples/...",
	"github.com/spf13/...":             "server/cli",
	"github.com/tidwall/gjson":         "middleware",
	"github.com/yuin/gopher-lua/...":   "server/redis/internal/script",
	"go.etcd.io/raft/...":              "hybrid/internal/lease",
	"math/rand":                        "", // use math/rand/v2
}

// withoutIO are the packages that must not need package net, so that tests can give them time and messages.
const withoutIO = "bucket ring hybrid/... internal/testkit/envelope internal/testkit/checker"

// withGRPC are the packages that may link gRPC: Envoy's service and the server. A program that embeds a node does not.
const withGRPC = "server/envoy server server/doctor server/cli cmd/..."

// withTesting are the packages that may need package testing.
const withTesting = testNode + " internal/testkit/golden internal/testkit/scale"

// goPackage has the fields that we need from go list -json.
type goPackage struct {
	ImportPath, Dir, ForTest string
	DepOnly                  bool
	Imports, Deps            []string
	TestImports              []string
	XTestImports             []string
	Module                   *struct {
		Path, Version string
		Main          bool
	}
}

// goList lists the packages for Linux wherever the test runs: boot_linux.go is the only user of its dependency.
var goList = sync.OnceValues(func() ([]byte, error) {
	// The cache of go test does not see the files that go list reads. Reading every directory makes a changed import
	// invalidate a cached result.
	err := filepath.WalkDir(".", func(_ string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && (d.Name() == ".git" || d.Name() == "node_modules") {
			return fs.SkipDir
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	cmd := exec.Command("go", "list", "-deps", "-test", "-tags=system",
		"-json=ImportPath,Dir,ForTest,DepOnly,Imports,Deps,TestImports,XTestImports,Module", "./...")
	cmd.Env = append(os.Environ(), "GOOS=linux", "CGO_ENABLED=0", "GOWORK=off")
	cmd.Stderr = os.Stderr
	return cmd.Output()
})

// listPackages returns our packages and the module of everything that they and their tests need.
func listPackages(t *testing.T) (mine []goPackage, all map[string]goPackage) {
	t.Helper()
	out, err := goList()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	all = make(map[string]goPackage)
	for dec := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p goPackage
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatalf("go list: %v", err)
		}
		all[p.ImportPath] = p
		// Test binaries and packages recompiled for a test say nothing new.
		if !p.DepOnly && p.ForTest == "" && !strings.HasSuffix(p.ImportPath, ".test") {
			mine = append(mine, p)
		}
	}
	if len(mine) < 6 {
		t.Fatalf("go list found only %d packages of ours", len(mine))
	}
	return mine, all
}

// short is an import path of ours without the module; ok is false for the packages of others.
func short(path string) (name string, ok bool) {
	if path == module {
		return ".", true
	}
	return strings.CutPrefix(path, module+"/")
}

// matches says whether one of the names in a cell of the tables stands for the package.
func matches(cell, pkg string) bool {
	return slices.ContainsFunc(strings.Fields(cell), func(name string) bool {
		base, below := strings.CutSuffix(name, "/...")
		return pkg == base || below && strings.HasPrefix(pkg, base+"/")
	})
}

func TestImportsGoOneWay(t *testing.T) {
	mine, _ := listPackages(t)
	for _, p := range mine {
		name, _ := short(p.ImportPath)
		i := slices.IndexFunc(layers, func(l struct{ pkg, may string }) bool { return matches(l.pkg, name) })
		if i < 0 {
			t.Errorf("package %q has no row in layers: decide there what it may import", name)
			continue
		}
		for _, path := range p.Imports {
			if imp, ok := short(path); ok && !matches(layers[i].pkg, imp) && !matches(layers[i].may, imp) {
				t.Errorf("%q imports %q, but may import only %q", name, imp, layers[i].may)
			}
			for library, may := range importers {
				if matches(library, path) && !matches(may, name) {
					t.Errorf("%q imports %s, but only %q may", name, path, may)
				}
			}
		}
		if matches("internal/...", name) && !matches("internal/testkit/...", name) && slices.Contains(p.Deps, module) {
			t.Errorf("%q needs the root package, which is a facade over the internal packages", name)
		}
		if matches(withoutIO, name) && slices.Contains(p.Deps, "net") {
			t.Errorf("%q needs package net, but must do no I/O", name)
		}
		if !matches(withGRPC, name) && slices.Contains(p.Deps, "google.golang.org/grpc") {
			t.Errorf("%q links gRPC, but only %q may", name, withGRPC)
		}
		if !matches(withTesting, name) && slices.Contains(p.Deps, "testing") {
			t.Errorf("%q needs package testing, which does not belong in a program", name)
		}
	}
}

// modules finds the modules that our code imports itself, tests included, with their versions. It does not
// ask go.mod, where "// indirect" is only a comment and only sometimes right.
func modules(t *testing.T) map[string]string {
	mine, all := listPackages(t)
	direct := make(map[string]string)
	for _, p := range mine {
		for _, path := range slices.Concat(p.Imports, p.TestImports, p.XTestImports) {
			if m := all[path].Module; m != nil && !m.Main {
				direct[m.Path] = m.Version
			}
		}
	}
	return direct
}

// dependencyLine is a row of the table in docs/dependencies.md: module, version, why.
var dependencyLine = regexp.MustCompile("(?m)^\\| `([^`]+)` \\| (v[^ ]+) \\| (.*\\S) \\|$")

func TestEveryDependencyIsExplained(t *testing.T) {
	const page = "docs/dependencies.md"
	text, err := os.ReadFile(filepath.FromSlash(page))
	if err != nil {
		t.Fatal(err)
	}
	direct := modules(t)
	explained := make(map[string]bool)
	for _, row := range dependencyLine.FindAllStringSubmatch(string(text), -1) {
		path, version := row[1], row[2]
		if explained[path] {
			t.Errorf("%s names %s twice", page, path)
		}
		explained[path] = true
		switch have, ok := direct[path]; {
		case !ok:
			t.Errorf("%s explains %s, which nothing here imports: drop the line, and the requirement from go.mod",
				page, path)
		case have != version:
			t.Errorf("%s explains %s %s, but go.mod selects %s: read what changed, then change the line",
				page, path, version, have)
		}
	}
	for path, version := range direct {
		if !explained[path] {
			t.Errorf("%s has no line for %s %s: every dependency is a risk that all users share, "+
				"so say what it does for them and what was the alternative", page, path, version)
		}
	}
}
