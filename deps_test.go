package jatah_test

import (
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/jatah-io/jatah"

// plumbing is what the rooms of hybrid share.
const plumbing = "internal/budget internal/keytable internal/wire hybrid/internal/index hybrid/internal/safeguard"

// parts are the packages that a node is made of.
const parts = "bucket ring cluster hybrid internal/askall internal/core internal/errs internal/keys internal/words"

// node is the root with the packages that give our own layers more than its API.
const node = ". inspect internal/askall internal/errs internal/inside internal/words"

// layers is the whole architecture: each package, and which of ours it may import. The first row that matches counts.
// "." is the root. A name that ends in /... stands for a package and those below it, which may import each other.
var layers = []struct{ pkg, may string }{
	// Leaves can be understood and used without the rest.
	{"bucket", ""},
	{"ring", ""},
	{"cluster/simnet", ""},
	{"httpapi/client", ""},
	{"httpapi/clientip", ""},
	{"httpapi/internal/problems", ""},
	{"internal/budget", ""},
	{"internal/clustertest", ""},
	{"internal/doccheck", ""},
	{"internal/envelope", ""},
	{"internal/keyspace/...", ""},
	{"internal/lazymap", ""},
	{"internal/netlab", ""},
	{"internal/openfiles", ""},
	{"internal/proc", ""},
	{"internal/spelling", ""},
	{"internal/topk", ""},
	{"internal/wire", ""},
	{"internal/words", ""},
	{"internal/connections", "internal/openfiles"},
	{"internal/keytable", "internal/budget internal/words"},
	{"internal/judge", "bucket"},
	{"redisapi/internal/socket", "internal/connections"},
	{"redisapi/internal/resp", "internal/keyspace"},
	{"redisapi/internal/command", "internal/keyspace redisapi/internal/resp"},
	{"redisapi/internal/script", "internal/budget internal/keyspace redisapi/internal/command redisapi/internal/resp"},

	// cluster carries bytes and hybrid decides. Neither knows the other.
	{"cluster", "ring internal/connections internal/openfiles internal/wire"},
	{"hybrid/internal/lease", "internal/wire"},
	{"hybrid/internal/safeguard", ""},
	{"hybrid/internal/index", ""},
	{"hybrid/internal/replica", plumbing + " ring"},
	{"hybrid/internal/near", plumbing + " hybrid/internal/replica"},
	{"hybrid/internal/value", plumbing + " internal/keyspace hybrid/internal/replica"},
	{"hybrid/internal/owner", plumbing + " bucket hybrid/internal/near hybrid/internal/replica hybrid/internal/value"},
	{"hybrid/internal/members", plumbing + " ring hybrid/internal/lease hybrid/internal/replica"},
	{"hybrid/internal/credit", plumbing + " hybrid/internal/owner"},
	{"hybrid/internal/standing", plumbing +
		" hybrid/internal/credit hybrid/internal/near hybrid/internal/owner hybrid/internal/replica"},
	{"hybrid/internal/fallback", plumbing + " bucket hybrid/internal/owner"},
	{"hybrid/internal/ask", plumbing + " hybrid/internal/members hybrid/internal/owner"},
	{"hybrid", plumbing + " hybrid/internal/... bucket ring internal/keyspace internal/topk internal/words"},

	// The root and its parts.
	{"internal/askall", "cluster"},
	{"internal/errs", "cluster hybrid"},
	{"internal/keys", "internal/errs"},
	{"internal/published", "internal/wire"},
	{"internal/statefile", "cluster hybrid internal/errs"},
	{"internal/costs", "internal/spelling"},
	{"internal/waiting", "bucket hybrid internal/errs internal/keys internal/lazymap"},
	{"internal/core", "cluster hybrid ring internal/askall internal/statefile"},
	{"inspect", parts + " internal/topk internal/wire"},
	{".", parts + " inspect internal/costs internal/lazymap internal/published internal/statefile internal/waiting"},
	{"internal/inside", parts + " . internal/waiting"},

	// Our own layers may look inside a node. Examples use only what any program can use.
	{"internal/definition", node + " bucket"},
	{"httpapi/internal/...", node},
	{"httpapi/edge", node + " httpapi/clientip httpapi/internal/... internal/spelling"},
	{"httpapi/metrics", node + " httpapi/edge"},
	{"httpapi/dashboard", node + " httpapi/internal/problems"},
	{"httpapi", node + " httpapi/edge httpapi/internal/... internal/connections internal/definition"},
	{"redisapi", node + " bucket hybrid internal/connections internal/keyspace redisapi/internal/..."},
	{"cmd/node/...", node + " bucket cluster httpapi/... internal/connections " +
		"redisapi internal/definition internal/envelope internal/judge internal/openfiles internal/proc"},
	{"examples/choosing", "bucket"},
	{"examples/...", ". inspect cluster/simnet httpapi/..."},
}

// importers says which of our packages may import a library.
var importers = map[string]string{
	"github.com/buraksezer/consistent": "ring",
	"github.com/fsnotify/fsnotify":     "cmd/node/...",
	"github.com/goccy/go-yaml/...":     "cmd/node/...",
	"github.com/hashicorp/memberlist":  ". cluster/...",
	"github.com/prometheus/...":        "httpapi/metrics cmd/node/... examples/...",
	"github.com/yuin/gopher-lua/...":   "redisapi/internal/script",
	"go.etcd.io/raft/...":              "hybrid/internal/lease",
	"math/rand":                        "", // use math/rand/v2
}

// withoutIO are the packages that must not need package net, so that tests can give them time and messages.
const withoutIO = "bucket ring hybrid/... internal/envelope internal/judge"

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

// listPackages returns our packages and the module of everything that they and their tests need.
//
// The list is made for Linux wherever the test runs: boot_linux.go is the only user of its dependency.
func listPackages(t *testing.T) (mine []goPackage, all map[string]goPackage) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "list", "-deps", "-test",
		"-json=ImportPath,Dir,ForTest,DepOnly,Imports,Deps,TestImports,XTestImports,Module", "./...")
	cmd.Env = append(os.Environ(), "GOOS=linux", "CGO_ENABLED=0", "GOWORK=off")
	var problems strings.Builder
	cmd.Stderr = &problems
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, problems.String())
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
		if matches(withoutIO, name) && slices.Contains(p.Deps, "net") {
			t.Errorf("%q needs package net, but must do no I/O", name)
		}
		if slices.Contains(p.Deps, "testing") {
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

// TestNoPackageIsNamedForNothing reads every directory. That also keeps go test from using cached results of this file
// after an import has changed, because the cache does not see the files that go list reads.
func TestNoPackageIsNamedForNothing(t *testing.T) {
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case !d.IsDir():
			return nil
		case d.Name() == ".git", d.Name() == "node_modules":
			return fs.SkipDir
		}
		switch d.Name() {
		case "util", "utils", "common", "misc", "helper", "helpers", "shared", "lib", "pkg", "base", "types":
			t.Errorf("%s: such a name says nothing, so it will collect everything; "+
				"name the package after what it provides, or put its functions where they are used", path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// The count includes constants, variables, functions, types and methods.
func TestTheRootExportsAtMost100Names(t *testing.T) {
	var names []string
	files, _ := filepath.Glob("*.go")
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.FileExports(parsed)
		ast.Inspect(parsed, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if n.Recv == nil || ast.IsExported(strings.TrimPrefix(types.ExprString(n.Recv.List[0].Type), "*")) {
					names = append(names, n.Name.Name)
				}
				return false
			case *ast.TypeSpec:
				names = append(names, n.Name.Name)
			case *ast.ValueSpec:
				for _, name := range n.Names {
					names = append(names, name.Name)
				}
			}
			return true
		})
	}
	t.Logf("%d names: %v", len(names), names)
	if len(names) > 100 || !slices.Contains(names, "Take") {
		t.Error("want at most 100 names, with Take among them: see docs/adr/0015-a-small-root-package.md")
	}
}

// Only tracked files count, so that a binary or an editor's folder fails no test.
func TestTheTopFolderHasAtMost40Entries(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "git", "ls-tree", "--name-only", "HEAD").Output()
	if err != nil {
		t.Skipf("this is no git checkout: %v", err)
	}
	if entries := strings.Fields(string(out)); len(entries) > 40 {
		t.Errorf("the top folder has %d entries: %v", len(entries), entries)
	}
}
