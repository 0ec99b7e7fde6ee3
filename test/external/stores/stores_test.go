//go:build unix

package stores

import (
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

var (
	packages = flag.Bool("packages", false, "run TestStores, which needs the tools of .ci/run")
	long     = flag.Bool("long", false, "also stop nodes, and compare with Redis, which needs redis-server")
	seed     = flag.Int("seed", 1, "the first seed of the comparisons with Redis")
)

func TestStores(t *testing.T) {
	if !*packages {
		t.Skip("needs -packages")
	}
	p := newProject(t)
	t.Run("types", p.types)
	t.Run("responses", p.responses)
	t.Run("odd keys", p.oddKeys)
	t.Run("full node", p.fullNode)
	t.Run("outage", p.outage)
	if *long {
		t.Run("responses on Redis", p.responsesOnRedis)
		t.Run("outage of Redis", p.outageOfRedis)
		t.Run("one of three fails", p.oneOfThreeFails)
		t.Run("cut off", p.cutOff)
		t.Run("random calls", p.randomCalls)
	}
}

// The installed packages have the types that their libraries expect, and bring no other package with them.
func (p *project) types(t *testing.T) {
	tools, err := filepath.Abs("../../../client/node/node_modules")
	check(t, err)
	p.run(t, tools+"/.bin/tsc", "--noEmit", "--strict", "--skipLibCheck", "--module", "nodenext",
		"--typeRoots", tools+"/@types", "--types", "node", "node/typed.mts")
	p.run(t, p.python(), "-m", "mypy", "--strict", "python/typed.py")

	const required = `import importlib.metadata as m; print([r for r in m.requires("jatah") if "extra ==" not in r])`
	expect.Equal(t, "the wheel's dependencies", p.run(t, p.python(), "-c", required), "[]\n")
	const fields = `Object.keys(require("./node/node_modules/jatah/package.json")).filter((f) => /ependencies/.test(f))`
	expect.Equal(t, "the archive's dependencies", p.run(t, "node", "-p", fields+".join()"), "devDependencies\n")
}

// A visit is a request, and its response on Redis. All windows last an hour.
type visit struct {
	path      string
	status    int
	remaining int
}

func visitsOf(l library) []visit {
	visits := []visit{
		{"/plain", 200, 2}, {"/plain", 200, 1}, {"/plain", 200, 0},
		{"/plain", 429, 0},
		{"/plan?limit=1", 200, 0}, {"/plan?limit=1", 429, 0},
	}
	if !l.isPython() { // all limits of a route share its count
		return append(visits, visit{"/plan?limit=4", 200, 1})
	}
	// Only a fixed window counts a denied cost.
	left, last := 4, visit{"/upload?size=1", 200, 3}
	if l.strategy == "fixed-window" {
		left, last = 0, visit{"/upload?size=1", 429, 0}
	}
	return append(visits, visit{"/plan?limit=4", 200, 3},
		visit{"/upload?size=6", 200, 4}, visit{"/upload?size=5", 429, left}, last)
}

// wantResponses sends the visits to the replicas of an application in turn.
func wantResponses(t *testing.T, l library, replicas ...app) {
	for i, v := range visitsOf(l) {
		what := fmt.Sprint("request ", i, ", ", v.path)
		got := replicas[i%len(replicas)].get(t, v.path, "ada")
		expect.Equal(t, what, got.status, v.status)
		expect.Equal(t, what+": remaining", got.header.Get("X-RateLimit-Remaining"), strconv.Itoa(v.remaining))
		// In the millisecond of its first hit, the sliding counter of Redis says that it resets at once.
		if mayBeFirst := v.status == 200 && replicas[0].onRedis && l.strategy == "sliding-window-counter"; !mayBeFirst {
			reset, _ := strconv.ParseFloat(got.header.Get("X-RateLimit-Reset"), 64)
			left := time.Until(time.Unix(int64(reset), 0))
			expect.InRange(t, what+": reset", left, time.Hour-patience, time.Hour+patience)
		}
		if v.status == 429 {
			expect.Equal(t, what+": page", got.body, "our own page")
			wait, _ := strconv.Atoi(got.header.Get("Retry-After"))
			expect.InRange(t, what+": wait", time.Duration(wait)*time.Second, time.Hour-patience, time.Hour+patience)
		}
	}
	if l.name == "slowapi" { // which cannot count only the failed requests
		return
	}
	var logins []int
	for i, status := range []int{200, 401, 200, 401, 200} {
		logins = append(logins, replicas[i%len(replicas)].get(t, fmt.Sprint("/login?status=", status), "ada").status)
	}
	expect.Equal(t, "logins", logins, []int{200, 401, 200, 401, 429})
}

// An application keeps its limits, headers and 429 page, whichever node each replica calls.
func (p *project) responses(t *testing.T) {
	c := p.exactNodes(t, 3)
	p.eachLibrary(t, func(t *testing.T, l library) {
		var replicas []app
		for _, node := range c.HTTP {
			replicas = append(replicas, l.with(t, settings{Nodes: []string{node}, Timeout: patience.Seconds()}))
		}
		wantResponses(t, l, replicas...)
	})
}

func (p *project) responsesOnRedis(t *testing.T) {
	redis, _ := startRedis(t)
	p.eachLibrary(t, func(t *testing.T, l library) { wantResponses(t, l, l.with(t, settings{Redis: redis})) })
}

// An error would let these requests pass.
func (p *project) oddKeys(t *testing.T) {
	c := p.nodes(t, 1)
	long := strings.Repeat("x", 3000)
	p.eachLibrary(t, func(t *testing.T, l library) {
		a := l.with(t, settings{Nodes: c.HTTP, Timeout: patience.Seconds(), OnError: "pass"})
		for _, user := range []string{
			long + "a", long + "b", strings.Repeat(`\u00e9`, 600), `\u0000`, `\ud800`, `a\r\n\"b\"`, "1/1/second", "::/0", "*",
		} {
			expect.Equal(t, fmt.Sprintf("%.20s", user), a.statuses(t, 2, "/plan?limit=1", user), []int{200, 429})
		}
		if l.isPython() {
			huge := strings.Repeat("9", 30)
			expect.Equal(t, "a huge cost", a.get(t, "/upload?size="+huge, "ada").status, 429)
			unlimited := a.get(t, "/plan?limit="+huge, "ada")
			expect.Equal(t, "a huge limit has counted", unlimited.header.Get("X-RateLimit-Remaining"), huge[1:]+"8")
		}
	})
}

// A flood of new keys causes no error. The node's setting decides about them, and known users keep their counts.
func (p *project) fullNode(t *testing.T) {
	const maxKeys = 8
	for overflow, want := range map[string]int{"deny": 429, "allow": 200} {
		t.Run(overflow, func(t *testing.T) {
			c := p.nodes(t, 1, "--max-keys", strconv.Itoa(maxKeys), "--overflow", overflow)
			s := settings{Nodes: c.HTTP, Timeout: patience.Seconds()}
			known := p.libraries[0].with(t, s)
			expect.Equal(t, "before the flood", known.get(t, "/plain", "ada").status, 200)
			p.eachLibrary(t, func(t *testing.T, l library) {
				a := l.with(t, s)
				for i := range maxKeys {
					if got := a.get(t, "/plain", strconv.Itoa(i)); got.status >= 500 {
						t.Errorf("user %d: got %d", i, got.status)
					}
				}
				expect.Equal(t, "a new user", a.statuses(t, 4, "/plain", "bo"), slices.Repeat([]int{want}, 4))
			})
			expect.Equal(t, "after the flood", known.statuses(t, 3, "/plain", "ada"), []int{200, 200, 429})
		})
	}
}

// Without any node, the library's own setting applies at once, as it does without Redis.
func (p *project) outage(t *testing.T) {
	c := p.nodes(t, 1)
	p.wantFallbacks(t, settings{Nodes: c.HTTP, Timeout: patience.Seconds()}, c.Procs[0])
}

func (p *project) outageOfRedis(t *testing.T) {
	address, redis := startRedis(t)
	p.wantFallbacks(t, settings{Redis: address}, redis)
}

func (p *project) wantFallbacks(t *testing.T, s settings, server *proc.Process) {
	type row struct {
		name string
		app  app
		want []int
	}
	var rows []row
	for _, l := range p.libraries {
		wants := map[string][]int{"": {500, 500}, "pass": {200, 200}}
		if l.isPython() {
			wants["memory"] = []int{200, 429}
		}
		if l.name == "slowapi" { // it swallows the error, and then misses its own request.state.view_rate_limit
			wants["pass"] = []int{500, 500}
		}
		for onError, want := range wants {
			s.OnError = onError
			a := l.with(t, s)
			expect.Equal(t, "before the outage", a.get(t, "/many", "ada").status, 200)
			rows = append(rows, row{fmt.Sprintf("%s, on error %q", l, onError), a, want})
		}
	}
	check(t, server.Kill())
	for _, r := range rows {
		expect.Equal(t, r.name, r.app.statuses(t, 2, "/plan?limit=1", "ada"), r.want)
	}
}

// Seeded random calls get the same answers from each store and from its library's store for Redis.
func (p *project) randomCalls(t *testing.T) {
	for _, n := range []int{1, 3} {
		t.Run(fmt.Sprint(n, " nodes"), func(t *testing.T) {
			redis, _ := startRedis(t)
			args := []string{strings.Join(p.exactNodes(t, n).HTTP, ","), token, redis, strconv.Itoa(*seed)}
			t.Log(p.run(t, p.python(), append([]string{"python/differential.py"}, args...)...))
			t.Log(p.run(t, "node", append([]string{"node/differential.cjs"}, args...)...))
		})
	}
}
