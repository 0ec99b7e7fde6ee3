package clustertest

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/longer"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/ring"
)

// A seed draws nodes, limits with a mix of features, and a schedule of calls (mix_steps_test.go). The judge
// (mix_judge_test.go) compares each answer with a twin (twin_test.go). The network has no faults and no delay.

var mixes = flag.Int("mixes", 20, "seeds of TestFeaturesAreRightTogether")

func TestFeaturesAreRightTogether(t *testing.T) {
	for i := range uint64(*mixes) {
		seed := *firstSeed + i
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			inBubble(t, seed, perHour("unused", 1), 0, func(b *bubble) { newMix(b, drawFeatures(seed)).run() })
		})
	}
}

// These seeds have found faults, and lie beyond the usual ones.
func TestRareMixes(t *testing.T) {
	longer.Only(t)
	for name, seed := range map[string]uint64{
		"a reset brings uses to an owner without room":         1472,
		"a refund brings uses to an owner without room":        887,
		"take-alls of one instant are undone":                  1947,
		"a reservation changes the plan":                       562,
		"a reservation changes the plan of a queue":            1489,
		"the plan changes at some moment of a call that waits": 510,
		"a key loses its room after a refusal":                 2632,
		"a refund of a part brings uses without room":          2310,
		"a reset meets uses that have found no room":           2512,
		"a look brings uses to an owner without room":          3355,
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, seed, perHour("unused", 1), 0, func(b *bubble) { newMix(b, features{}).run() })
		})
	}
}

// features are what only some seeds have. They do not change the draws of a seed that lacks them.
type features struct {
	windows      bool
	zone         string // of the calendar windows
	severalRates bool
	overflow     string // "": deny
	atRunTime    bool   // the overrides are set at run time, and not in the definitions
}

// aheadOfUTC has the zones of the calendar windows.
var aheadOfUTC = map[string]time.Duration{"": 0, "Asia/Kolkata": 5*time.Hour + 30*time.Minute}

func drawFeatures(seed uint64) features {
	rng := rand.New(rand.NewPCG(seed, 2))
	f := features{windows: oneOf(rng, false, true), zone: oneOf(rng, "", "Asia/Kolkata"),
		severalRates: oneOf(rng, false, true), overflow: oneOf(rng, "", "", "", "", "allow", "allow")}
	f.atRunTime = oneOf(rng, false, true)
	return f
}

// mix is the nodes and limits of one seed, and their twin.
type mix struct {
	*bubble
	features
	nodes   []*jatah.Node
	ring    *ring.Ring    // says which nodes get the odd tokens in mode split
	limits  []jatah.Limit // parents first
	maxKeys int           // of each node; 0: enough for all

	twins    map[twinID]*keyTwin
	reserved []*reserved
	last     jatah.Request // the schedule often stays with one key
	newKeys  int
	trace    []string
}

func oneOf[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

func (m *mix) oneIn(n int) bool { return m.rng.IntN(n) == 0 }

func newMix(b *bubble, f features) *mix {
	m := &mix{bubble: b, features: f, twins: map[twinID]*keyTwin{}, maxKeys: oneOf(b.rng, 0, 0, 0, 3, 6)}
	if m.overflow != "" {
		m.maxKeys = oneOf(m.rng, 1, 3, 6)
	}
	if m.windows { // the day ends during the schedule
		time.Sleep(24*time.Hour - aheadOfUTC[m.zone] - time.Duration(m.rng.Int64N(int64(6*time.Second))))
	}
	size := oneOf(m.rng, 1, 1, 1, 2, 3, 3)
	for range 1 + m.rng.IntN(4) {
		m.limits = append(m.limits, m.drawLimit())
	}
	m.tune = func(c *jatah.Config) { c.MaxKeys, c.Overflow, c.Limits = m.maxKeys, m.overflow, m.definitions() }
	if size == 1 {
		m.startAlone()
		return m
	}
	m.start(size)
	m.weather(simnet.Conditions{})
	time.Sleep(time.Second)
	var names []string
	for _, h := range m.hosts {
		m.nodes, names = append(m.nodes, h.node()), append(names, h.name)
	}
	m.ring, _ = ring.New(m.nodes[0].Engine().Ring(), names)
	return m
}

// definitions returns the limits as the nodes define them.
func (m *mix) definitions() (limits []jatah.Limit) {
	for _, l := range m.limits {
		if m.atRunTime {
			l.Overrides = nil
		}
		limits = append(limits, l)
	}
	return limits
}

// setOverrides gives each node the overrides that its definitions lack.
func (m *mix) setOverrides() {
	for _, node := range m.nodes {
		for _, l := range m.limits {
			limit, _ := node.Engine().Lookup(l.Name)
			limit.SetOverrides(l.Overrides, nil)
		}
	}
}

func (m *mix) startAlone() {
	cfg := jatah.Config{Node: "n1"}
	m.tune(&cfg)
	node := testnode.Start(m.t, cfg)
	m.nodes = append(m.nodes, node)
}

// drawLimit returns a limit that may have one of m.limits as its parent.
func (m *mix) drawLimit() jatah.Limit {
	l := jatah.Limit{Name: fmt.Sprint("l", len(m.limits)), DryRun: m.oneIn(5),
		Mode:     oneOf(m.rng, jatah.Hybrid, jatah.Strict, jatah.Split),
		Fallback: oneOf(m.rng, jatah.FallbackShare, jatah.FallbackShare, jatah.FallbackWait, jatah.FallbackDeny)}
	if len(m.limits) > 0 && !m.oneIn(3) {
		l.Parent = oneOf(m.rng, m.limits...).Name
	}
	if m.oneIn(5) {
		l.Algorithm, l.Queue = jatah.LeakyBucket, oneOf[int64](m.rng, 1, 5, 20)
	}
	if m.windows && l.Queue == 0 && !m.oneIn(3) {
		l.Algorithm, l.Calendar = jatah.FixedWindow, oneOf(m.rng, "", "", "day")
	}
	if l.Calendar != "" {
		l.Timezone = m.zone
	}
	if m.severalRates && l.Queue == 0 && l.Calendar == "" && !m.oneIn(3) {
		l.Rates = make([]jatah.Rate, oneOf(m.rng, 2, 2, 3))
	}
	own := m.drawPlan(l)
	l.Rate, l.Rates, l.Burst = own.Rate, own.Rates, own.Burst
	if m.oneIn(2) {
		l.Plans = map[string]jatah.Plan{"pro": m.drawPlan(l)}
		l.Overrides = []jatah.Override{{Prefix: "vip", Plan: "pro"}}
	}
	if m.oneIn(2) {
		p := m.drawPlan(l)
		if m.oneIn(4) {
			p = jatah.Plan{Rate: jatah.PerSecond(0), Burst: oneOf(m.rng, 0, p.Burst)}
		}
		l.Overrides = append(l.Overrides, jatah.Override{Key: "vip1", Rate: p.Rate, Rates: p.Rates, Burst: p.Burst})
	}
	// A definition that is accepted must mean what it says. So only the limiter decides which ones are tried.
	if jatah.CheckLimits(append(m.limits, l)...) != nil {
		return m.drawLimit()
	}
	return l
}

// drawPlan returns a quota with the periods of the limit, once the limit has rates of its own.
func (m *mix) drawPlan(l jatah.Limit) (p jatah.Plan) {
	for _, own := range l.Rates {
		p.Rates = append(p.Rates, m.drawRate(l, own))
	}
	if l.Rates == nil {
		p.Rate = m.drawRate(l, l.Rate)
	}
	if l.Algorithm == "" {
		p.Burst = oneOf[int64](m.rng, 1, 2, 5, 10, 20, 100)
	}
	return p
}

func (m *mix) drawRate(l jatah.Limit, own jatah.Rate) jatah.Rate {
	if l.Algorithm != jatah.FixedWindow && l.Rates == nil {
		return oneOf(m.rng, jatah.PerDay(1), jatah.PerMinute(1), jatah.PerSecond(2), jatah.PerSecond(7),
			jatah.PerSecond(30), jatah.PerSecond(200))
	}
	per := 24 * time.Hour
	if l.Calendar == "" {
		per = oneOf(m.rng, 250*time.Millisecond, time.Second, time.Second, 3*time.Second, time.Minute, per)
	}
	return jatah.Per(oneOf[int64](m.rng, 1, 2, 5, 10, 20, 100), cmp.Or(own.Per, per))
}

// note adds a line to the trace, which a failure prints.
func (m *mix) note(format string, args ...any) {
	m.trace = append(m.trace, fmt.Sprintf("%12v  ", m.now())+fmt.Sprintf(format, args...))
}

// fail ends the seed, because twin and limiter differ from here on.
func (m *mix) fail(format string, args ...any) {
	m.t.Helper()
	var setup strings.Builder
	for _, l := range m.limits {
		fmt.Fprintf(&setup, "%s: %s %s %v %v, burst %d, queue %d, %v, %v, ", l.Name, l.Algorithm, l.Calendar, l.Rate,
			l.Rates, l.Burst, l.Queue, l.Mode, l.Fallback)
		fmt.Fprintf(&setup, "parent %q, dry run %v, plans %v, overrides %v\n", l.Parent, l.DryRun, l.Plans, l.Overrides)
	}
	trace := m.trace
	if !testing.Verbose() {
		trace = trace[max(0, len(trace)-20):]
	}
	m.t.Fatalf("%s\n%d nodes, MaxKeys %d, %+v\n%s%s\nreplay: go test ./test/cluster -v -run RightTogether "+
		"-mixes 1 -seed %d", fmt.Sprintf(format, args...), len(m.nodes), m.maxKeys, m.features, &setup,
		strings.Join(trace, "\n"), m.seed)
}
