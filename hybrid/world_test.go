package hybrid

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/ring"
)

// A world runs engines in virtual time on a network that loses, doubles, delays and reorders, and cuts links. Everything
// in it follows from its seed.
type world struct {
	t      testing.TB
	rng    *rand.Rand
	now    int64
	queue  eventQueue
	seq    int
	nodes  []*simNode
	cut    map[[2]int]bool
	steady bool // nothing is lost, and see delay
	loss   float64
	spec   Spec
	keys   []string
	meter  map[string]*meter
	books  map[string]*books
	grace  int64
	seeds  int   // the first nodes are the seeds of all
	word   int64 // the longest time in which nodes hear of a join or leave; 0: as slowly as by gossip

	incs       uint64
	offered    int
	waited     int
	undecided  int
	messages   int
	slowest    int64
	sources    [Sources]int
	byKey      map[string]int
	hook       func(*Engine) // set on every engine that is made
	onDecision func(n *simNode, key string, d Decision)
}

type event struct {
	at  int64
	seq int
	do  func()
}

func (x *event) before(y *event) bool { return x.at < y.at || x.at == y.at && x.seq < y.seq }

// eventQueue is a binary heap. With container/heap, it took a sixth of the time of all tests.
type eventQueue []event

func (q *eventQueue) push(x event) {
	h := append(*q, x)
	i := len(h) - 1
	for ; i > 0 && x.before(&h[(i-1)/2]); i = (i - 1) / 2 {
		h[i] = h[(i-1)/2]
	}
	h[i], *q = x, h
}

func (q *eventQueue) pop() event {
	h, n, i := *q, len(*q)-1, 0
	first, last := h[0], h[n]
	for child := 1; child < n; i, child = child, 2*child+1 {
		if child+1 < n && h[child+1].before(&h[child]) {
			child++
		}
		if last.before(&h[child]) {
			break
		}
		h[i] = h[child]
	}
	h[i], *q = last, h[:n]
	return first
}

const ms = int64(time.Millisecond)
const sec = int64(time.Second)

func (w *world) after(d int64, f func()) {
	w.seq++
	w.queue.push(event{w.now + max(0, d), w.seq, f})
}

func (w *world) run(until int64) {
	for len(w.queue) > 0 && w.queue[0].at <= until {
		x := w.queue.pop()
		w.now = x.at
		x.do()
	}
	w.now = until
}

// delay is a duration from 0 up to d for a message. On a steady network it follows from the moment and the link alone.
// Engines walk maps, so the number of their packets varies between runs; that must not change the rest of a schedule.
func (w *world) delay(from, to *simNode, d int64) int64 {
	if !w.steady {
		return w.uniform(d)
	}
	return int64(rand.NewPCG(uint64(w.now), uint64(from.id<<16|to.id)).Uint64() % uint64(d))
}

// uniform is a duration from 0 up to d.
func (w *world) uniform(d int64) int64 { return int64(w.rng.Float64() * float64(d)) }

// meter is the dumb exact twin: one bucket for the whole cluster. worst is its deepest deficit, in tokens.
type meter struct {
	perNs, burst float64
	level        float64 // used
	last         int64
	worst        float64
	n            int
	rule         bucket.Meter // another rule than a token bucket
}

// worldEpoch is the Unix time at which a world begins: a whole number of days.
const worldEpoch = int64(1699920000) * sec

func (m *meter) admit(now int64, cost int64) {
	if m.rule != nil {
		m.rule.Advance(worldEpoch+now, 1, 0)
		m.rule.Use(float64(cost), 0)
		m.worst = math.Max(m.worst, -m.rule.Free())
		m.n += int(cost)
		return
	}
	m.level = math.Max(0, m.level-float64(now-m.last)*m.perNs) + float64(cost)
	m.last = now
	m.worst = math.Max(m.worst, m.level-m.burst)
	m.n += int(cost)
}

// simNode is one member: its engine, and what it believes of the others.
type simNode struct {
	w             *world
	id            int
	name          string
	e             *Engine
	limit         *Limit
	alive, paused bool
	life          int // of the process: messages to an earlier one are lost
	process       uint64
	skew          int64
	hostDown      bool           // of a dead node: its address is silent, so there is no proof
	view          map[int]uint64 // the processes that it sees
	pending       []*pendingTake
	polling       bool
}

type pendingTake struct {
	key  string
	w    *Pending
	at   int64
	cost int64
	then func(Decision) // not nil: gets the decision in place of simNode.done
}

func (n *simNode) clock() int64 { return n.w.now + n.skew }

func newWorld(t testing.TB, seed uint64, nodes, spare int, spec Spec, keys int) *world {
	if raceDetector {
		t.Skip("a world is one goroutine: there is nothing to race, and the detector makes it slow")
	}
	w := &world{t: t, rng: rand.New(rand.NewPCG(seed, 7)), cut: map[[2]int]bool{}, spec: spec,
		meter: map[string]*meter{},
		grace: 20 * sec, byKey: map[string]int{}, books: map[string]*books{}}
	for i := range keys {
		k := fmt.Sprintf("key-%d", i)
		w.keys = append(w.keys, k)
		w.meter[k] = &meter{perNs: float64(spec.Rate.Count) / float64(spec.Rate.Per), burst: float64(spec.Burst)}
		w.books[k] = &books{owned: *w.meter[k], histories: map[uint64]bool{}, shares: map[*Engine]*shareBook{}}
		if spec.Rule != nil {
			alg, err := bucket.Compile(*spec.Rule)
			if err != nil {
				t.Fatal(err)
			}
			w.meter[k].rule = alg.New()
			w.meter[k].rule.Advance(worldEpoch, 1, 0)
			w.books[k].owned.rule = bucket.Clone(w.meter[k].rule)
		}
	}
	for i := range nodes + spare {
		w.nodes = append(w.nodes, &simNode{w: w, id: i, name: fmt.Sprintf("n%d", i),
			skew: 10*sec + w.uniform(1000*sec)})
	}
	return w
}

// start founds a cluster of the first nodes. That happens before the world's time begins.
func (w *world) start(nodes int) {
	const founding = 3 * sec
	w.seeds = nodes
	begin, loss := w.now, w.loss
	w.now, w.loss = begin-founding, 0
	for _, n := range w.nodes[:nodes] {
		n.boot()
	}
	for _, n := range w.nodes[:nodes] {
		for _, o := range w.nodes[:nodes] {
			n.view[o.id] = o.process
		}
		n.push()
	}
	for _, n := range w.nodes {
		w.tickLoop(n)
	}
	w.run(begin)
	w.loss, w.messages = loss, 0
}

// boot begins a process.
func (n *simNode) boot() {
	w := n.w
	n.alive, n.paused, n.polling = true, false, false
	n.life++
	n.process, n.hostDown = 1+w.rng.Uint64N(1<<40-1), false
	n.view, n.pending = map[int]uint64{n.id: n.process}, nil
	n.e = New(Config{Node: n.name, Network: (*simNetwork)(n), Ring: ring.Config{Partitions: 5}, Grace: time.Duration(w.grace),
		Incarnation: func() uint64 { w.incs++; return w.incs }})
	n.e.clock = n.clock
	n.e.anchor.Store(worldEpoch - n.skew) // all wall clocks are right
	n.e.wallClock = nil
	n.e.spawn = func(f func()) { f() }
	n.e.lastTick = n.clock()
	if w.hook != nil {
		w.hook(n.e)
	}
	l, err := n.e.Define(w.spec)
	if err != nil {
		w.t.Fatal(err)
	}
	n.limit = l
}

// push tells the engine what the node sees.
func (n *simNode) push() {
	v, silent := View{Alive: map[string]uint64{}}, 0
	for i, process := range n.view {
		v.Alive[n.w.nodes[i].name] = process
	}
	for _, o := range n.w.nodes[:n.w.seeds] {
		if !n.reaches(o) {
			silent++
		}
	}
	v.Reached = silent == 0 || 2*silent < n.w.seeds
	n.e.SetView(n.clock(), v)
	n.settle()
}

// reaches says that a connection to another node's host is answered or refused.
func (n *simNode) reaches(o *simNode) bool {
	return !o.hostDown && !n.w.cut[[2]int{n.id, o.id}] && !n.w.cut[[2]int{o.id, n.id}]
}

type simNetwork simNode

func (s *simNetwork) SendUrgent(to string, msg []byte) error {
	n := (*simNode)(s)
	for _, o := range n.w.nodes {
		if o.name == to {
			n.w.deliver(n, o, msg, func(b []byte) { o.e.ReceiveUrgent(n.name, b) })
		}
	}
	return nil
}

func (s *simNetwork) Dead(name string, process uint64) bool {
	for _, o := range s.w.nodes {
		if o.name == name {
			return (*simNode)(s).reaches(o) && (!o.alive || o.process != process)
		}
	}
	return false
}

func (s *simNetwork) Send(to string, msg []byte) error {
	n := (*simNode)(s)
	n.w.messages++
	for _, o := range n.w.nodes {
		if o.name == to {
			n.w.deliver(n, o, msg, func(b []byte) { o.e.Receive(o.clock(), n.name, b) })
		}
	}
	return nil
}

func (s *simNetwork) Transfer(to string, msg []byte) error {
	n := (*simNode)(s)
	w := n.w
	for _, o := range w.nodes {
		if o.name != to {
			continue
		}
		if !o.alive || w.cut[[2]int{n.id, o.id}] || w.cut[[2]int{o.id, n.id}] {
			return errors.New("refused")
		}
		life := o.life
		w.arrive(ms+w.delay(n, o, 5*ms), n, o, life, func() { o.e.ReceiveTransfer(o.clock(), n.name, msg) })
	}
	return nil
}

// spoil overwrites a packet that was taken in, as the next one would: an engine that kept a part of it decides nonsense from here on.
func spoil(msg []byte) {
	for i := range msg {
		msg[i] = 0xa5
	}
}

// deliver loses, doubles and delays.
func (w *world) deliver(from, to *simNode, msg []byte, receive func([]byte)) {
	if !w.steady && w.rng.Float64() < w.loss {
		return
	}
	copies := 1
	if w.loss > 0 && w.rng.Float64() < 0.05 {
		copies = 2
	}
	for ; copies > 0; copies-- {
		d := 200*int64(time.Microsecond) + w.delay(from, to, ms)
		if w.loss > 0 && w.rng.Float64() < 0.02 {
			d += w.uniform(400 * ms)
		}
		mine := bytes.Clone(msg) // Send must not keep it, and it may come more than once
		w.arrive(d, from, to, to.life, func() {
			receive(mine)
			spoil(mine)
		})
	}
}

// arrive runs f at the receiver, unless the link is cut or the process is another by then. A paused process reads
// its socket when it runs again.
func (w *world) arrive(d int64, from, to *simNode, life int, f func()) {
	w.after(d, func() {
		if !w.cut[[2]int{from.id, to.id}] {
			w.read(from, to, life, f)
		}
	})
}

func (w *world) read(from, to *simNode, life int, f func()) {
	switch {
	case !to.alive || to.life != life:
	case to.paused:
		w.after(20*ms+w.delay(from, to, 50*ms), func() { w.read(from, to, life, f) })
	default:
		f()
		to.settle()
	}
}

func (w *world) tickLoop(n *simNode) {
	var f func()
	f = func() {
		if n.alive && !n.paused {
			n.e.Tick(n.clock(), 0)
			n.settle()
		}
		w.after(95*ms+w.uniform(10*ms), f)
	}
	w.after(w.uniform(100*ms), f)
	var beat func()
	beat = func() {
		next := 25 * ms
		if n.alive && !n.paused {
			next = int64(n.e.tickLease(0))
			n.noteHistories()
			n.settle()
		}
		w.after(next, beat)
	}
	w.after(w.uniform(25*ms), beat)
}

// settle collects decisions that came, and polls while the engine wants it.
func (n *simNode) settle() {
	keep := n.pending[:0]
	for _, p := range n.pending {
		select {
		case d := <-p.w.done:
			n.w.slowest = max(n.w.slowest, n.w.now-p.at)
			if p.then != nil {
				p.then(d)
				continue
			}
			n.done(p.key, p.cost, n.limit.count(n.limit.def.Load(), p.key, d)) // as Finish does
		default:
			keep = append(keep, p)
		}
	}
	n.pending = keep
	select {
	case <-n.e.kick:
		if e := n.e; n.polling { // a kick ends the sleep
			n.w.after(0, func() {
				if n.e == e && n.alive && !n.paused {
					e.Poll(n.clock())
					n.settle()
				}
			})
		}
		n.poll(0)
	default:
	}
}

func (n *simNode) poll(d int64) {
	if n.polling {
		return
	}
	n.polling = true
	e := n.e
	var f func()
	f = func() {
		switch {
		case n.e != e || !n.alive:
			return
		case n.paused:
			n.w.after(10*ms, f)
			return
		}
		n.polling = false
		if next := e.Poll(n.clock()); next > 0 {
			n.poll(next)
		}
		n.settle()
	}
	n.w.after(d, f)
}

// serves says that the node takes requests.
func (n *simNode) serves() bool { return n.alive && !n.paused && n.e.leftAt == 0 }

func (n *simNode) take(key string, cost int64) {
	w := n.w
	if !n.serves() {
		return
	}
	w.offered++
	d, p := n.limit.start(n.limit.def.Load(), key, cost) // Begin, also for permits
	if p != nil {
		w.waited++
		n.pending = append(n.pending, &pendingTake{key: key, w: p, at: w.now, cost: cost})
	} else {
		n.done(key, cost, d)
	}
	n.settle()
}

func (n *simNode) done(key string, cost int64, d Decision) {
	if d.Err == ErrUndecided {
		n.w.undecided++
	} else if d.Err != nil {
		n.w.t.Errorf("decision: %v", d.Err)
	}
	n.w.sources[d.Source]++
	if d.OK {
		n.w.meter[key].admit(n.w.now, cost)
		if b := n.w.books[key]; b != nil {
			b.admit(n, key, cost, d)
		}
		n.w.byKey[key]++
	}
	if n.w.onDecision != nil {
		n.w.onDecision(n, key, d)
	}
}

// load makes every node ask for keys at random moments, at the given total rate, while on() says so.
func (w *world) load(perSecond float64, nodes int, on func() bool) {
	mean := float64(sec) * float64(nodes) / perSecond
	for _, n := range w.nodes {
		var f func()
		f = func() {
			if on() {
				n.take(w.keys[w.rng.IntN(len(w.keys))], 1)
			}
			w.after(int64(w.rng.ExpFloat64()*mean), f)
		}
		w.after(int64(w.rng.ExpFloat64()*mean), f)
	}
}

// worst is the largest excess over all keys.
func (w *world) worst() (x float64) {
	for _, m := range w.meter {
		x = math.Max(x, m.worst)
	}
	return x
}

func testSpec(rate, burst int64) Spec {
	return Spec{Name: "api", Rate: bucket.Per(rate, time.Second), Burst: burst}
}
