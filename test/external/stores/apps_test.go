//go:build unix

package stores

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/launch"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

// token has only the role take.
const token = "0123456789abcdef0123456789abcdef"

// patience is the timeout of a store that must not fail on a busy machine.
const patience = 30 * time.Second

// A project is a directory outside the clone, with the node's program and both packages installed.
type project struct {
	dir, program string
	libraries    []library
}

// A library is a running application with one of the limiters, under one of its strategies.
type library struct{ name, strategy, url string }

func (l library) String() string { return strings.TrimSpace(l.name + " " + l.strategy) }

func (l library) isPython() bool { return l.strategy != "" }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newProject(t *testing.T) *project {
	p := &project{dir: t.TempDir()}
	var err error
	p.program, err = launch.Build(t.Context(), "../../..", "./cmd/jatah", p.dir)
	check(t, err)
	install, err := filepath.Abs("../clients/testdata/install.sh")
	check(t, err)
	p.run(t, "bash", install, "python3", p.dir)
	for _, name := range []string{"express-rate-limit", "ioredis", "rate-limit-redis"} {
		locked := filepath.Join(filepath.Dir(install), "node_modules", name)
		check(t, os.Symlink(locked, p.path("node/node_modules/"+name)))
	}
	check(t, os.CopyFS(p.dir, os.DirFS("testdata")))

	for i, address := range proctest.Addresses(t, 3) {
		name := []string{"Flask-Limiter", "slowapi", "express-rate-limit"}[i]
		spec := proc.Spec{Name: name, Program: p.python(), Args: []string{p.path("python/app.py"), name, address},
			Ready: launch.TCPReady(address)}
		strategies := []string{"fixed-window", "moving-window", "sliding-window-counter"}
		if name == "express-rate-limit" {
			spec.Program, spec.Args, strategies = "node", []string{p.path("node/app.cjs"), address}, []string{""}
		}
		proctest.Start(t, spec)
		for _, strategy := range strategies {
			p.libraries = append(p.libraries, library{name, strategy, "http://" + address})
		}
	}
	return p
}

func (p *project) path(name string) string { return filepath.Join(p.dir, name) }

func (p *project) python() string { return p.path("python/bin/python") }

// run runs a program in the project, and returns its output.
func (p *project) run(t *testing.T, program string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = p.dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

// eachLibrary runs a subtest for each library and strategy.
func (p *project) eachLibrary(t *testing.T, test func(*testing.T, library)) {
	for _, l := range p.libraries {
		t.Run(l.String(), func(t *testing.T) { test(t, l) })
	}
}

// nodes starts nodes that have no limits in their configuration. A single node requires the token, and several do
// not, because package launch reads their views without one.
func (p *project) nodes(t *testing.T, n int, flags ...string) *launch.Cluster {
	dir := t.TempDir()
	if n == 1 {
		tokens := proctest.WriteFile(t, dir, "tokens.yaml", "tokens: [{name: shop, role: take, token: "+token+"}]")
		address := proctest.Addresses(t, 1)[0]
		args := append([]string{"serve", "--http", address, "--tokens-file", tokens}, flags...)
		node := proctest.Start(t, proc.Spec{Program: p.program, Args: args,
			Ready: proc.HTTPReady("http://" + address + "/readyz")})
		return &launch.Cluster{HTTP: []string{address}, Procs: []*proc.Process{node}}
	}
	c, err := launch.Start(t.Context(), n, proc.Spec{Program: p.program, Args: flags, Dir: dir}, launch.JoinAll)
	check(t, err)
	for i, node := range c.Procs {
		proctest.Cleanup(t, fmt.Sprint("node ", i), node)
	}
	return c
}

// exactNodes starts nodes that wait long for an owner. Otherwise a busy machine would let the fallback decide.
func (p *project) exactNodes(t *testing.T, n int) *launch.Cluster {
	return p.nodes(t, n, "--forward-timeout", "20s")
}

func startRedis(t *testing.T) (address string, redis *proc.Process) {
	address = proctest.Addresses(t, 1)[0]
	return address, proctest.Start(t, launch.RedisSpec(t.TempDir(), address))
}

// settings configure an application. Each request carries them, so one process serves all tests.
type settings struct {
	Nodes    []string `json:"nodes,omitempty"`
	Redis    string   `json:"redis,omitempty"`
	Token    string   `json:"token"`
	Timeout  float64  `json:"timeout,omitempty"` // in seconds; 0: the client's default
	Prefix   string   `json:"prefix"`
	Strategy string   `json:"strategy"`
	// OnError is "pass" for swallow_errors and passOnStoreError, "memory" for in_memory_fallback, or "" for a 500.
	OnError string `json:"on_error,omitempty"`
}

// An app is a library with settings.
type app struct {
	url, settings string
	onRedis       bool
}

// with returns an application whose keys belong to the test and the library.
func (l library) with(t *testing.T, s settings) app {
	s.Token, s.Strategy, s.Prefix = token, l.strategy, url.QueryEscape(t.Name()+l.String())
	text, err := json.Marshal(s)
	check(t, err)
	return app{l.url, string(text), s.Redis != ""}
}

type response struct {
	status int
	body   string
	header http.Header
}

var web = &http.Client{Timeout: 2 * patience, Transport: &http.Transport{DisableKeepAlives: true}}

// get requests a path for a user, whose name may have the escapes of JSON. It may be called from any goroutine.
func (a app) get(t *testing.T, path, user string) response {
	req, _ := http.NewRequestWithContext(t.Context(), "GET", a.url+path, nil)
	req.Header.Set("X-Settings", a.settings)
	req.Header.Set("X-User", `"`+user+`"`)
	resp, err := web.Do(req)
	if err != nil {
		t.Error(err)
		return response{}
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body) // a part of it would fail the comparison
	return response{resp.StatusCode, string(body), resp.Header}
}

// statuses makes the same request n times.
func (a app) statuses(t *testing.T, n int, path, user string) (all []int) {
	for range n {
		all = append(all, a.get(t, path, user).status)
	}
	return all
}
