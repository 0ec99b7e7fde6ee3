package process

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/longer"
	"github.com/jatah-io/jatah/internal/web/bodies"
)

// The limit quota refills too slowly to matter. Nodes decide the limit fast on standing credit.
const onCallLimits = `limits:
  - {name: quota, rate: 5/d, fallback: wait, plans: {pro: {rate: 9/d}}}
  - {name: fast, rate: 1000/s}
`

const (
	ordinary = 5  // tokens of a key under the limit quota
	raised   = 12 // tokens of a key that begins with "vip:"

	// clockError allows for the rounding of ends and waits, and for a time of day that was adjusted since a start.
	clockError = 250 * time.Millisecond
)

// onCall is three processes with limits from a file, and with state directories.
type onCall struct {
	t     *testing.T
	dir   string
	binds []string
	nodes [3]*server // nil: the node is down
	ever  []*server
	keys  int // counts the fresh keys
}

func (c *onCall) start(indexes ...int) {
	for _, i := range indexes {
		name := fmt.Sprint("n", i+1)
		c.nodes[i] = startServer(c.t, "--config", filepath.Join(c.dir, "jatah.yaml"), "--node", name,
			"--bind", c.binds[i], "--join", strings.Join(c.binds, ","), "--state-dir", filepath.Join(c.dir, name))
		c.ever = append(c.ever, c.nodes[i])
	}
	for _, i := range indexes {
		c.nodes[i].waitReady()
	}
}

func (c *onCall) stop(i int) {
	terminate(c.t, c.nodes[i])
	c.nodes[i] = nil
}

func (c *onCall) running() []*server {
	return slices.DeleteFunc(slices.Clone(c.nodes[:]), func(s *server) bool { return s == nil })
}

// settle waits until all running nodes, and no others, own keys.
func (c *onCall) settle() {
	for _, s := range c.running() {
		s.waitTable(len(c.running()))
	}
}

// run runs a command at one node, and returns what it prints.
func (c *onCall) run(i int, args ...string) string {
	c.t.Helper()
	code, out, stderr := program(c.t, append(args, "--addr", c.nodes[i].http)...)
	if code != 0 {
		c.t.Fatalf("%q: exit code %d: %s", args, code, stderr)
	}
	return out
}

// change runs a command at one node, and waits until all nodes list the same overrides.
func (c *onCall) change(i int, args ...string) string {
	c.t.Helper()
	out := c.run(i, args...)
	c.waitForTheListOf(i)
	return out
}

func (c *onCall) waitForTheListOf(i int) {
	c.t.Helper()
	for _, s := range c.running() {
		wait(c.t, "the same overrides at "+s.http, func() bool { return c.list(s) == c.list(c.nodes[i]) })
	}
}

func (c *onCall) list(s *server) string {
	c.t.Helper()
	status, answer := s.send(c.t, http.MethodGet, "/v1/overrides", "")
	if status != http.StatusOK {
		c.t.Fatalf("%d %s", status, answer)
	}
	return answer
}

// block blocks a key under the limit fast, and returns the end of the block.
func (c *onCall) block(i int, key, lasts string) time.Time {
	c.t.Helper()
	var set bodies.OverrideSet
	if err := json.Unmarshal([]byte(c.change(i, "block", "fast", key, "--for", lasts, "--json")), &set); err != nil {
		c.t.Fatal(err)
	}
	return set.Override.Until
}

// wantBlocked checks that each node refuses the key, with the time until the end as its wait.
func (c *onCall) wantBlocked(when, key string, end time.Time) {
	c.t.Helper()
	for _, s := range c.running() {
		longest := time.Until(end) + clockError
		d, err := s.ask(http.DefaultClient, "fast", key)
		shortest := time.Until(end) - clockError
		if err != nil || d.Allowed || !d.Blocked {
			c.t.Fatalf("%s: %s does not block %s: %+v, %v", when, s.http, key, d, err)
		}
		if d.RetryAfter < shortest || d.RetryAfter > longest {
			c.t.Errorf("%s: %s tells a wait of %v, want %v to %v", when, s.http, d.RetryAfter, shortest, longest)
		}
	}
}

func (c *onCall) waitServed(s *server, key string) {
	c.t.Helper()
	wait(c.t, key+" being served at "+s.http, func() bool {
		d, err := s.ask(http.DefaultClient, "fast", key)
		return err == nil && d.Allowed
	})
}

// wantPassed takes tokens of the limit quota at all nodes in turn, until each has refused one after the other.
func (c *onCall) wantPassed(when, key string, want int) {
	c.t.Helper()
	nodes := c.running()
	var turn, passed, refusedInARow, undecided int
	wait(c.t, "the last token of "+key, func() bool {
		for refusedInARow < len(nodes) && passed <= 10*raised {
			turn++
			d, err := nodes[turn%len(nodes)].ask(http.DefaultClient, "quota", key)
			switch {
			case errors.Is(err, errUnavailable):
				undecided++
				return false
			case err != nil:
				c.t.Fatal(err)
			case d.Allowed:
				passed++
				refusedInARow = 0
			default:
				refusedInARow++
			}
		}
		return true
	})
	if passed == want {
		return
	}
	// An owner that answers too late may have charged the request. A stall of the machine may lose a key's count.
	report := c.t.Errorf
	chargedLate := passed < want && passed+undecided >= want
	if chargedLate || passed <= raised && paused(c.ever) > 0 && want == 0 {
		report = c.t.Logf
	}
	report("%s: %d requests of %s passed, want %d; %d were undecided", when, passed, key, want, undecided)
}

// check checks the block of mallory, and the amounts of a used key, a new raised key and a new ordinary key.
func (c *onCall) check(when string, end time.Time) {
	c.t.Helper()
	c.wantBlocked(when, "mallory", end) // a node that is ready must know the block, before the cluster has settled
	c.settle()
	c.keys++
	c.wantPassed(when, "ada", 0)
	c.wantPassed(when, fmt.Sprint("vip:", c.keys), raised)
	c.wantPassed(when, fmt.Sprint("user:", c.keys), ordinary)
}

func (c *onCall) refuseBadInput() {
	before := c.list(c.nodes[0])
	for _, args := range [][]string{
		{"block", "quoat", "ada"},
		{"override", "quota", "ada", "--plan", "gold"},
		{"override", "quota", "ada", "--max", "3"},
		{"block", "quota", "--text-prefix", ""},
		{"block", "quota", "--text-prefix", "vip:*"},
		{"block", "quota", "ada", "--for", "-1h"},
	} {
		if code, out, stderr := program(c.t, append(args, "--addr", c.nodes[0].http)...); code == 0 || stderr == "" {
			c.t.Errorf("%q: exit code %d: %s", args, code, out)
		}
	}
	const ended = `{"limit":"quota","key":"ada","block":true,"until":"2001-01-01T00:00:00Z"}`
	status, answer := c.nodes[0].send(c.t, http.MethodPut, "/v1/overrides", ended)
	if status != http.StatusBadRequest || !strings.Contains(answer, `"field":"until"`) {
		c.t.Errorf("an end in the past: %d %s", status, answer)
	}
	for _, s := range c.running() {
		if after := c.list(s); after != before {
			c.t.Errorf("bad input has changed the overrides from %s to %s", before, after)
		}
	}
}

// A block and a raise work at all nodes, whichever node has got them. They outlive all kinds of restarts.
func TestBlocksAndRaisesOnCall(t *testing.T) {
	longer.Only(t)
	besideOthers(t)
	c := &onCall{t: t, dir: t.TempDir(), binds: lastingPorts(t, 3)}
	if err := os.WriteFile(filepath.Join(c.dir, "jatah.yaml"), []byte(onCallLimits), 0o600); err != nil {
		t.Fatal(err)
	}
	c.start(0, 1, 2)
	c.settle()
	for _, s := range c.running() {
		c.waitServed(s, "mallory") // the nodes now have credit
	}
	end := c.block(0, "mallory", "1h")
	c.wantPassed("before the raise", "ada", ordinary)
	c.change(1, "override", "quota", "ada", "12/d", "--for", "1d")
	c.wantPassed("after the raise", "ada", raised-ordinary)
	c.change(2, "override", "quota", "vip:", "--text-prefix", "12/d")
	c.refuseBadInput()
	c.check("at first", end)

	for i := range c.nodes {
		c.stop(i)
		c.wantBlocked("while a node is down", "mallory", end)
		c.start(i)
		c.check(fmt.Sprint("after the restart of n", i+1), end)
	}

	// The node that has taken a block dies at once. It misses the removal of that block, and must not bring it back.
	endOfEve := c.block(0, "eve", "1h")
	c.nodes[0].kill()
	c.nodes[0] = nil
	c.wantBlocked("after kill -9", "eve", endOfEve)
	c.check("after kill -9", end)
	c.change(1, "overrides", "remove", "fast", "eve")
	c.start(0)
	c.check("after the return of the killed node", end)
	c.waitForTheListOf(1)

	for i := range c.nodes {
		c.stop(i)
	}
	c.start(0, 1, 2)
	c.check("after a stop of all", end)

	end = c.block(2, "mallory", "1500ms")
	for _, s := range c.running() {
		c.waitServed(s, "eve")
		c.waitServed(s, "mallory")
		if early := time.Until(end); early > clockError {
			t.Errorf("%s serves the key %v before the end of its block", s.http, early)
		}
	}
}
