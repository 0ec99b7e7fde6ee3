package lease

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// Config is what a Member needs. Its functions must not call the Member.
type Config struct {
	Self    Peer
	Started int64         // Unix ns; orders founders and clusters
	Tick    time.Duration // a lease lasts five ticks; less than 100 ms counts as 100 ms
	Expect  int           // only more than half of so many processes found a cluster

	Send  func(to string, msg []byte) // may lose msg, and may keep it
	Probe func(Peer)                  // asks for a proof of death; Died is the answer, if there is one

	Recovered func(cause any) // is told of a panic in Raft, while the stack still shows it
}

// View is what gossip knows.
type View struct {
	Peers   []Peer        // the others that seem alive, one process for each name
	Reached bool          // most hosts of join have answered or refused
	Grace   time.Duration // how long to wait for a majority; negative: for ever
}

// Status is what a Member knows. Its table and its slice never change.
type Status struct {
	Table       *Table // the newest; nil until the process has been in one. Later tables may lack the process.
	Until       int64  // the end of the lease, valid for Table; zero or past if there is none
	Coordinator string // empty if unknown
	Voters      []string
	Adopted     bool // all members have acknowledged Table
	Calm        bool // and none has hand-offs to deliver
	Left        bool // after Leave: the process may stop
}

// rule names a precaution. Tests switch one off to show that it is needed.
type rule int

const (
	ruleOneChange rule = iota + 1
	ruleConfirm
	ruleWaitForLease
	ruleOldLeases
	ruleReached
	ruleLastLeased
	ruleLastWaits
)

// origin is the inner clock at New. It is so late that a time of zero means long ago.
const origin = int64(1) << 56

// Member is the part of one process. It is not safe for concurrent use. Times are ns of the own monotonic clock.
type Member struct {
	cfg                       Config
	beat, tick, ttl, patience int64
	expiry                    int64 // after so long a lease is over on every clock
	rng                       *rand.Rand
	wire                      *codec
	off                       rule

	now, offset int64 // the inner clock, and by how much it is ahead of the caller's
	woke        int64 // when the last stall of this process ended
	seq         uint64
	turn        int // whom to ask next
	swept       int64

	view      View
	reachedAt int64
	strangers []Peer // in the view, but not in the table
	contacts  map[Peer]*contact

	status  Status
	acked   *Table
	moving  bool
	leaveAt int64

	membership
}

// membership is all that a process forgets when it begins anew. It belongs to one cluster at most.
type membership struct {
	self  Entry
	began int64
	alive int64 // the last sign of a cluster that gives leases

	founder uint64  // whom this process would follow
	former  []Entry // the members of the cluster that it gave up
	waited  bool    // it gave that cluster up after the time of grace

	known         *state // nil without a cluster
	admitted      bool   // it has been in a table
	lead          Peer
	term          uint64
	until         int64
	asked, served int64 // the last question to the coordinator, and the last one that was answered
	looked        int64 // the last question to anybody else
	lastSince     int64 // since when it knows that all others are dead

	voter  *voter  // if it has ever been one
	office *office // while it coordinates
}

// New returns a Member without a cluster.
func New(cfg Config, now int64) *Member {
	tick := int64(max(cfg.Tick, 100*time.Millisecond))
	m := &Member{
		cfg: cfg, beat: tick / 4, tick: tick, ttl: 5 * tick, expiry: 5*tick + 5*tick/100,
		patience: max(int64(1500*time.Millisecond), tick),
		wire:     new(codec), now: origin, offset: origin - now,
		view: View{Grace: -1}, contacts: make(map[Peer]*contact),
		membership: membership{self: newEntry(cfg.Self, 0), began: origin, alive: origin},
	}
	m.rng = rand.New(rand.NewPCG(cfg.Self.Process, m.self.id))
	m.turn = m.rng.IntN(1 << 16)
	return m
}

// Beat says how often to call Tick.
func (m *Member) Beat() time.Duration { return time.Duration(m.beat) }

// Status returns what the Member knew at the end of the last call. It does not allocate.
func (m *Member) Status() Status {
	s := m.status
	if m.until != 0 {
		s.Until = m.until - m.offset
	}
	if m.since(m.alive) < m.ttl {
		s.Coordinator = m.lead.Name
	}
	return s
}

// Tick does what is due.
func (m *Member) Tick(now int64) {
	m.advance(now)
	if m.voter != nil {
		m.tickVoter()
	}
	if m.known == nil {
		m.seek()
	}
	m.react(true)
	if m.known != nil {
		m.renew()
		m.survive()
	}
	m.sweep()
}

// SetView tells what gossip knows now. It keeps nothing of v.
func (m *Member) SetView(now int64, v View) {
	m.advance(now)
	if v.Reached && !m.view.Reached {
		m.reachedAt = m.now
	}
	order := func(a, b Peer) int { return strings.Compare(a.Name, b.Name) }
	old := m.view.Peers
	v.Peers = slices.DeleteFunc(slices.Clone(v.Peers), func(p Peer) bool { return p.Name == m.self.Name })
	slices.SortFunc(v.Peers, order)
	m.view = v
	m.findStrangers()
	for _, p := range v.Peers {
		if i, ok := slices.BinarySearchFunc(old, p, order); !ok || old[i] != p {
			m.ask(p)
		}
	}
}

// Died reports a proof that a process is dead. A later answer of that process revokes the proof.
func (m *Member) Died(now int64, p Peer) {
	m.advance(now)
	c := m.contact(p)
	if p == m.self.Peer || c.died != 0 {
		return
	}
	c.died = m.now
	if p == m.lead && m.voter != nil {
		m.hurryElection()
	}
	if m.react(true); m.known != nil {
		m.survive()
	}
}

// Ack reports that the caller has adopted t, and whether it still has hand-offs to deliver.
func (m *Member) Ack(now int64, t *Table, moving bool) {
	if m.advance(now); t != m.acked || moving != m.moving {
		m.acked, m.moving = t, moving
		m.ask(m.lead)
		m.react(true)
	}
}

// Leave begins to leave the cluster. Status.Left tells the end.
func (m *Member) Leave(now int64) {
	if m.advance(now); m.leaveAt == 0 {
		m.leaveAt = m.now
		m.ask(m.lead)
		m.react(true)
	}
}

func (m *Member) advance(now int64) {
	now += m.offset
	if now-m.now > 2*m.tick {
		m.woke = now
	}
	m.now = max(m.now, now)
}

func (m *Member) since(t int64) int64 { return m.now - t }

// due says whether a period is over. Half a beat may be missing, or jitter would add a whole one.
func (m *Member) due(last, period int64) bool { return m.since(last) >= period-m.beat/2 }

// react draws the conclusions from an event. Without news a coordinator need not look at its members.
func (m *Member) react(news bool) {
	for news && m.coordinates() {
		news = m.coordinate()
	}
	if m.leaveAt != 0 && !m.status.Left {
		m.status.Left = m.mayStop()
	}
}

func (m *Member) mayStop() bool {
	switch st := m.known; {
	case st == nil:
		return true
	case m.since(m.leaveAt) >= int64(time.Second) && m.since(m.until) >= int64(time.Second/2):
		return true
	case st.has(m.self):
		return len(st.Members) == 1
	default:
		return !st.votes(m.self) && !m.moving
	}
}

// learn takes an agreed state of the own cluster, if it is news.
func (m *Member) learn(st *state) {
	if st == nil || m.known != nil && st.index <= m.known.index {
		return
	}
	m.known = st
	if st.has(m.self) {
		m.admitted = true
	} else {
		m.until = 0
	}
	m.status.Voters = st.voterNames()
	if t := m.status.Table; t == nil && m.admitted || t != nil && (t.Cluster != st.Cluster || t.Version < st.Version) {
		m.status.Table, m.status.Adopted, m.status.Calm = st.Table, false, false
	}
	m.findStrangers()
}

func (m *Member) findStrangers() {
	if m.strangers = m.strangers[:0]; m.known == nil {
		return
	}
	for _, p := range m.view.Peers {
		if i, ok := search(m.known.Members, p.Name); !ok || m.known.Members[i].Peer != p {
			m.strangers = append(m.strangers, p)
		}
	}
}

// renew asks the coordinator for a lease. It also asks others, who may know a newer coordinator or another cluster.
func (m *Member) renew() {
	silence := m.since(m.served)
	if m.due(m.asked, m.tick) || m.served < m.asked && silence < 2*m.ttl {
		m.ask(m.lead)
	}
	others, period := m.strangers, 2*m.tick
	if silence > 2*m.tick {
		others, period = m.view.Peers, m.tick
	}
	if len(others) > 0 && m.due(m.looked, period) {
		m.looked, m.turn = m.now, (m.turn+1)%len(others)
		m.ask(others[m.turn])
	}
}

func (m *Member) extend(until int64) {
	if until > m.until {
		m.until, m.alive = until, m.now
	}
}
