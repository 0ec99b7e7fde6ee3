package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah/internal/wire"
)

// Incarnation names one process. It is drawn at the start, and is never 0.
type Incarnation = uint64

func newIncarnation() Incarnation { return max(rand.Uint64(), 1<<32) }

// process is the short form of an incarnation: its first 40 bits.
func process(inc Incarnation) uint64 { return inc >> 24 }

// wireName is the name memberlist knows a process by: "n1/c0ffee1234".
func wireName(name string, proc uint64) string { return fmt.Sprintf("%s/%010x", name, proc) }

// state of a process, as it tells the others.
type state uint8

const (
	joining state = iota // not in any view yet: its name may be taken
	active
	leaving // in good order; out of all views
)

// metaVersion and the fields of meta stay as they are, so that builds of any protocol can name their mismatch.
const metaVersion = 1

// meta is what a process tells about itself by gossip. memberlist allows 512 bytes.
type meta struct {
	Format      uint8
	State       state
	Incarnation Incarnation
	Claim       uint64 // higher wins a name
	Started     int64  // Unix milliseconds; only breaks ties between equal claims
	Protocol    uint8  // the oldest spoken
	HTTP        string
	Version     string

	Partitions  int
	Seed        uint64
	Load        float64
	Replication int
	Sync        time.Duration
	Settle      time.Duration
	Grace       time.Duration

	Spare bool // unused; it keeps the form that older versions read, so that both sides can name the mismatch

	extra metaExtra
}

// metaExtra follows meta. A later version may add fields at its end.
type metaExtra struct {
	Protocol uint8  // the newest spoken
	Born     uint64 // Unix milliseconds when the hash seed was made; 0: it was not made of a secret
	Seeking  bool   // while joining: takes over the hash seed of the cluster that it finds, and has none yet
	Secrets  string // fingerprints of those accepted, the one in use first
	Lonely   bool   // has made its hash seed, and had no other member since

	Moves uint32 // how often its address has changed
	Addr  string // the present address, if it has changed
}

var errMeta = errors.New("cluster: not a node of ours")

func newMeta(c Config, inc Incarnation, now time.Time) meta {
	m := meta{
		Format: metaVersion, State: joining, Incarnation: inc, Started: now.UnixMilli(),
		Protocol: cmp.Or(c.oldest, Protocol), HTTP: c.HTTP, Version: c.Version,
		Partitions: c.Ring.Partitions, Seed: c.Ring.Seed, Load: c.Ring.Load, Replication: c.Ring.Replication,
		Sync: c.SyncInterval, Settle: c.Settle, Grace: c.Grace,
	}
	m.extra.Protocol = cmp.Or(c.newest, Protocol)
	m.extra.Seeking = c.SecretSeed && len(c.Secrets) > 0
	m.extra.Secrets = fingerprints(c.Secrets)
	return m
}

// encode fits into memberlist's bound, because Config bounds all texts.
func (m *meta) encode() []byte { return append(wire.Marshal(m), wire.Marshal(&m.extra)...) }

// decodeMeta reads the metadata of the process that memberlist knows by a wire name. It also gives the node's name.
func decodeMeta(known string, b []byte) (name string, m meta, err error) {
	if wire.Unmarshal(b, &m, &m.extra) != nil {
		m = meta{} // a build of another protocol may have other extras
		err = wire.Unmarshal(b, &m)
	}
	name = known[:max(0, strings.LastIndexByte(known, '/'))]
	switch {
	case err != nil, len(b) > memberlist.MetaMaxSize, m.Format != metaVersion:
		return "", m, fmt.Errorf("%w: the metadata of %q cannot be read", errMeta, known)
	case checkName(name) != nil, wireName(name, process(m.Incarnation)) != known, m.Incarnation == 0:
		return "", m, fmt.Errorf("%w: name %q and incarnation %x do not fit", errMeta, known, m.Incarnation)
	}
	return name, m, nil
}

// differs names the first constant in which two nodes must agree and do not.
func (m *meta) differs(o *meta) error {
	if m.speaks(o) == 0 {
		return fmt.Errorf("%w: protocol is %s here and %s there, which have none in common: upgrade the older one, one release after the other",
			ErrMismatch, m.protocols(), o.protocols())
	}
	for _, f := range []struct {
		field        string
		ours, theirs any
	}{
		{"partitions", m.Partitions, o.Partitions},
		{"load", m.Load, o.Load},
		{"replication", m.Replication, o.Replication},
		{"sync interval", m.Sync, o.Sync},
	} {
		if f.ours != f.theirs {
			return fmt.Errorf("%w: %s is %v here and %v there, set the same everywhere", ErrMismatch, f.field, f.ours, f.theirs)
		}
	}
	return nil
}

// outranks says which of two processes of one name holds it. It is a total order on what both
// tell about themselves, so every node that knows both comes to the same answer. A name that was
// claimed knowing of another claim (a restart) beats that one; of equal claims (two sides of a
// partition) the process that has run longer wins, since more depends on it.
func (m *meta) outranks(o *meta) bool {
	if (m.State == active) != (o.State == active) {
		return m.State == active
	}
	return cmp.Or(
		cmp.Compare(o.Claim, m.Claim),
		cmp.Compare(m.Started, o.Started),
		cmp.Compare(m.Incarnation, o.Incarnation),
	) < 0
}

// member is how the view of one process shows another, or itself.
func (m *meta) member(name, addr string, to *meta) Member {
	return Member{
		Name: name, Addr: addr, Incarnation: m.Incarnation, HTTP: m.HTTP, Version: m.Version, Protocol: m.speaks(to),
		Settle: m.Settle, Grace: m.Grace, secrets: m.extra.Secrets,
	}
}

// newest is the highest protocol that a process speaks.
func (m *meta) newest() uint8 { return max(m.Protocol, m.extra.Protocol) }

// speaks is the protocol that two processes speak with each other; 0: they have none in common.
func (m *meta) speaks(o *meta) uint8 {
	if both := min(m.newest(), o.newest()); both >= max(m.Protocol, o.Protocol) {
		return both
	}
	return 0
}

func (m *meta) protocols() string {
	if m.newest() == m.Protocol {
		return fmt.Sprint(m.Protocol)
	}
	return fmt.Sprintf("%d to %d", m.Protocol, m.newest())
}
