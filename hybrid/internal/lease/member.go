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
	Zone    string        // see Entry
	Started int64         // Unix ns; orders founders and clusters
	Tick    time.Duration // a lease lasts five ticks; less than 100 ms counts as 100 ms
	Expect  int           // only more than half of so many processes found a cluster

	Send  func(to string, msg []byte) // may lose msg, and may keep it
	Probe func(Peer)                  // asks for a proof of death; Died is the answer, if there is one

	Recovered func(cause any) // is told of a panic in Raft, while the stack still shows it
}

// View is what gossip knows.
type Gossip struct {
	Peers   []Peer        // the others that seem alive, one process for each name
	Reached bool          // most hosts of join have answered or refused
	Grace   time.Duration // how long to wait for a majority; negative: for ever
}

// Status is what a Member knows. Its table and its slice never change.
type Status struct {
	View      *View  // the newest; nil until the process has been in one. Later tables may lack the process.
	Until     int64  // the end of the lease, valid for Table; zero or past if there is none
	Leader    string // empty if unknown
	Voters    []string
	Adopted   bool // all members have acknowledged Table
	HandedOff bool // and none has hand-offs to deliver
	Left      bool // after Leave: the process may stop
}

// origin is the inner clock at New. It is so late that a time of zero means long ago.
const origin = int64(1) << 56

// Member is the part of one process. It is not safe for concurrent use. Times are ns of the own monotonic clock.
type Member struct {
	cfg  Config
	rng  *rand.Rand
	wire *codec

	tick           int64
	beat           int64 // a quarter of a tick
	ttl            int64 // the length of a lease
	expiry         int64 // after so long a lease is over on every clock
	bootstrapAfter int64 // how long a process looks for a cluster before it founds one

	now, offset int64  // the inner clock, and by how much it is ahead of the caller's
	resumedAt   int64  // when the last stall of this process ended
	seq         uint64 // of the last message
	turn        int    // whom to ask next
	sweptAt     int64  // see sweep

	gossip     Gossip
	reachedAt  int64  // when view.Reached became true
	nonMembers []Peer // in the view, but not in the table
	contacts   map[Peer]*contact

	status  Status
	acked   *View // see Ack
	moving  bool  // see Ack
	leaveAt int64 // when Leave was called; 0: it was not

	incarnationState
}

// membership is all that a process forgets when it begins anew. It belongs to one cluster at most.
type incarnationState struct {
	self          Entry
	incarnatedAt  int64 // the start of this incarnation
	clusterSeenAt int64 // the last sign of a cluster that gives leases

	founder     uint64  // whom this process would follow
	former      []Entry // the members of the cluster that it gave up
	waitedGrace bool    // it gave that cluster up after the time of grace

	known       *state // nil without a cluster
	admitted    bool   // it has been in a table
	leader      Peer   // the coordinator in term
	term        uint64 // the newest term of Raft that the process has heard of
	leaseEnd    int64  // the end of the lease
	requestedAt int64  // the last question to the coordinator
	respondedAt int64  // the last such question that was answered
	polledAt    int64  // the last question to anybody else
	aloneSince  int64  // since when it knows that all others are dead

	voter      *voter      // if it has ever been one
	leadership *leadership // while it coordinates
}

// New returns a Member without a cluster.
func New(cfg Config, now int64) *Member {
	tick := int64(max(cfg.Tick, 100*time.Millisecond))
	ttl := 5 * tick
	m := &Member{
		cfg:              cfg,
		wire:             new(codec),
		tick:             tick,
		beat:             tick / 4,
		ttl:              ttl,
		expiry:           ttl + ttl/100, // clocks may differ in speed by 1%
		bootstrapAfter:   max(int64(1500*time.Millisecond), tick),
		now:              origin,
		offset:           origin - now,
		gossip:           Gossip{Grace: -1},
		contacts:         make(map[Peer]*contact),
		incarnationState: incarnationState{self: newEntry(cfg.Self, 0), incarnatedAt: origin, clusterSeenAt: origin},
	}
	m.self.Zone = cfg.Zone
	m.rng = rand.New(rand.NewPCG(cfg.Self.Process, m.self.id))
	m.turn = m.rng.IntN(1 << 16)
	return m
}

// Beat says how often to call Tick.
func (m *Member) Beat() time.Duration { return time.Duration(m.beat) }

// Status returns what the Member knew at the end of the last call. It does not allocate.
func (m *Member) Status() Status {
	s := m.status
	if m.leaseEnd != 0 {
		s.Until = m.leaseEnd - m.offset
	}
	if m.since(m.clusterSeenAt) < m.ttl {
		s.Leader = m.leader.Name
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
		m.seekCluster()
	}
	m.react(true)
	if m.known != nil {
		m.renew()
		m.watchQuorum()
	}
	m.sweep()
}

// SetView tells what gossip knows now. It keeps nothing of v.
func (m *Member) SetGossip(now int64, v Gossip) {
	m.advance(now)
	if v.Reached && !m.gossip.Reached {
		m.reachedAt = m.now
	}
	order := func(a, b Peer) int { return strings.Compare(a.Name, b.Name) }
	old := m.gossip.Peers
	v.Peers = slices.DeleteFunc(slices.Clone(v.Peers), func(p Peer) bool { return p.Name == m.self.Name })
	slices.SortFunc(v.Peers, order)
	m.gossip = v
	m.findNonMembers()
	for _, p := range v.Peers {
		i, found := slices.BinarySearchFunc(old, p, order)
		isNew := !found || old[i] != p
		if isNew {
			m.request(p)
		}
	}
}

// Died reports a proof that a process is dead. A later answer of that process revokes the proof.
func (m *Member) Died(now int64, p Peer) {
	m.advance(now)
	c := m.contact(p)
	if p == m.self.Peer || c.diedAt != 0 {
		return
	}
	c.diedAt = m.now
	if p == m.leader && m.voter != nil {
		m.hurryElection()
	}
	m.react(true)
	if m.known != nil {
		m.watchQuorum()
	}
}

// Ack reports that the caller has adopted t, and whether it still has hand-offs to deliver.
func (m *Member) Ack(now int64, t *View, moving bool) {
	m.advance(now)
	if t != m.acked || moving != m.moving {
		m.acked, m.moving = t, moving
		m.request(m.leader)
		m.react(true)
	}
}

// Leave begins to leave the cluster. Status.Left tells the end.
func (m *Member) Leave(now int64) {
	m.advance(now)
	if m.leaveAt == 0 {
		m.leaveAt = m.now
		m.request(m.leader)
		m.react(true)
	}
}

// advance sets the inner clock, and notices if the process has stood still.
func (m *Member) advance(now int64) {
	now += m.offset
	if now-m.now > 2*m.tick {
		m.resumedAt = now
	}
	m.now = max(m.now, now)
}

func (m *Member) since(t int64) int64 { return m.now - t }

// due says whether a period is over. Half a beat may be missing, or jitter would add a whole one.
func (m *Member) due(last, period int64) bool { return m.since(last) >= period-m.beat/2 }

// react runs after each event. With news, a coordinator looks at its members, and again after each change that is
// agreed at once. A process that leaves checks whether it may stop.
func (m *Member) react(news bool) {
	for news && m.isLeader() {
		news = m.lead()
	}
	if m.leaveAt != 0 && !m.status.Left {
		m.status.Left = m.mayStop()
	}
}

// mayStop says that a leaving process has handed over all that it can.
func (m *Member) mayStop() bool {
	st := m.known
	triedEnough := m.since(m.leaveAt) >= int64(time.Second)
	isolated := m.since(m.leaseEnd) >= int64(time.Second/2)
	switch {
	case st == nil:
		return true
	case triedEnough && isolated:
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
		m.leaseEnd = 0
	}
	m.status.Voters = st.voterNames()
	if m.replacesView(st.View) {
		m.status.View = st.View
		m.status.Adopted = false
		m.status.HandedOff = false
	}
	m.findNonMembers()
}

// replacesTable says that the caller must get t. The caller's first table is one that has this process.
func (m *Member) replacesView(t *View) bool {
	old := m.status.View
	if old == nil {
		return m.admitted
	}
	return old.Cluster != t.Cluster || old.Epoch < t.Epoch
}

func (m *Member) findNonMembers() {
	m.nonMembers = m.nonMembers[:0]
	if m.known == nil {
		return
	}
	for _, p := range m.gossip.Peers {
		i, found := search(m.known.Members, p.Name)
		isMember := found && m.known.Members[i].Peer == p
		if !isMember {
			m.nonMembers = append(m.nonMembers, p)
		}
	}
}

// renew asks the coordinator for a lease. It also asks others, who may know a newer coordinator or another cluster.
func (m *Member) renew() {
	unansweredFor := m.since(m.respondedAt)
	// A question is repeated at each beat, for a while, if it has brought no answer or no lease.
	lacksLease := m.known.has(m.self) && m.now >= m.leaseEnd
	unanswered := m.respondedAt < m.requestedAt || lacksLease
	retry := unanswered && unansweredFor < 2*m.ttl
	if retry || m.due(m.requestedAt, m.tick) {
		m.request(m.leader)
	}
	others, period := m.nonMembers, 2*m.tick
	if unansweredFor > 2*m.tick {
		others, period = m.gossip.Peers, m.tick
	}
	if len(others) > 0 && m.due(m.polledAt, period) {
		m.polledAt = m.now
		m.turn = (m.turn + 1) % len(others)
		m.request(others[m.turn])
	}
}

// extend makes the lease longer. It never shortens it.
func (m *Member) extend(leaseEnd int64) {
	if leaseEnd > m.leaseEnd {
		m.leaseEnd, m.clusterSeenAt = leaseEnd, m.now
	}
}
