package owner

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/lib/budget"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/testkit/golden"
)

// mortal is a Membership at which one process has ended.
type mortal struct {
	*fixture
	dead uint64
}

func (m *mortal) Alive(process uint64) bool { return process != m.dead }

type heldPermit struct {
	holder uint64
	ends   clock.Instant
}

// permitModel is the plain reference for the permits of a key.
type permitModel map[uint64]heldPermit

func (m permitModel) decide(r *Request, now clock.Instant, dead uint64, capacity int) (reply Reply) {
	maps.DeleteFunc(m, func(_ uint64, p heldPermit) bool { return p.ends <= now || p.holder == dead })
	args := As[PermitArgs](r.Args)
	p, found := m[args.ID]
	reply.Status = OK
	switch {
	case r.Op == Peek:
	case found && r.Op == Release:
		delete(m, args.ID)
	case found || r.Op == Hold || r.Op == Acquire && len(m) < capacity:
		if p.ends = max(p.ends, now.Add(args.TTL)); args.Bound {
			p.holder = r.From
		}
		m[args.ID] = p
	default:
		reply.Status = Denied
	}
	reply.Used = int64(len(m))
	for _, p := range m {
		reply.ResetAfter = max(reply.ResetAfter, p.ends.Sub(now))
	}
	return reply
}

// The number of permits rises and falls, so that the record gains and loses its sorted part.
func TestManyPermitsAgreeWithAModel(t *testing.T) {
	const capacity, steps = 400, 12_000
	for _, where := range []string{"standalone", "cluster"} {
		l := newFixture(t, bucket.Spec{Algorithm: "concurrency", Max: capacity})
		o, node := l.owner(), &mortal{fixture: l, dead: 9}
		if where == "standalone" {
			o = New(o.cfg, replica.Config{Partitions: 1, Budget: budget.New(0, 0)})
		}
		o.cfg.Membership = node
		random, model, most := rand.New(rand.NewPCG(1, 2)), permitModel{}, 0
		for i := range steps {
			ops := []Op{Acquire, Acquire, Acquire, Acquire, Renew, Hold, Release, Peek}
			if falling := i/3000%2 == 1; falling {
				ops = []Op{Release, Release, Release, Release, Release, Release, Renew, Peek}
			}
			if i%700 == 699 {
				node.dead = 2 + random.Uint64N(20)
			}
			r := Request{Op: ops[random.IntN(len(ops))], From: 2 + random.Uint64N(4)}
			if r.Op != Peek {
				ttl := time.Duration(1+random.IntN(500)) * 10 * ms
				r.Args = PermitArgs{ID: 1 + random.Uint64N(2*capacity), TTL: ttl, Bound: random.IntN(2) == 0}
			}
			got, _ := l.decide(o, r)
			want := model.decide(&r, l.now, node.dead, capacity)
			if got.Status != want.Status || got.Used != want.Used || got.ResetAfter != want.ResetAfter {
				t.Fatalf("%s, step %d, %+v: got %+v, want %+v", where, i, r, got, want)
			}
			most = max(most, len(model))
		}
		if most < capacity {
			t.Errorf("%s: the key has held at most %d permits", where, most)
		}
	}
}

// manyPermits returns the record of a key that holds 90 permits, most of them sorted, and has released 10.
func (l *fixture) manyPermits() *replica.Record {
	o := l.owner()
	for id := range uint64(100) {
		l.decide(o, Request{Op: Acquire, Args: PermitArgs{ID: 100 - id, TTL: time.Hour - time.Duration(id)*time.Second}})
	}
	for _, id := range []uint64{90, 80, 70, 60, 50, 5, 4, 3, 2, 1} {
		l.decide(o, Request{Op: Release, Args: PermitArgs{ID: id}})
	}
	return l.recordOf(o)
}

func TestSortedPermitsMerge(t *testing.T) {
	l := newFixture(t, bucket.Spec{Algorithm: "concurrency", Max: 1000})
	hold := func(id uint64) Request { return Request{Op: Hold, Args: PermitArgs{ID: id, TTL: time.Hour}} }
	older := l.after(nil, hold(99), hold(101))
	many := l.manyPermits()
	l.mergeTo("many and an older record", 91, many, older)
	l.mergeTo("many and a newer record", 91, many, l.after(nil, hold(99), hold(101)))
}

// An earlier version skips the summary as a part that it does not know.
func TestSortedPermitsReadTheSameWithoutTheirSummary(t *testing.T) {
	l := newFixture(t, bucket.Spec{Algorithm: "concurrency", Max: 1000})
	record := l.manyPermits()
	data, hasSummary := bytes.CutPrefix(record.Data, appendVarints(nil, tagPermits))
	if !hasSummary {
		t.Fatal("the record has no summary")
	}
	record.Data = append(appendVarints(nil, tagLater), data...)
	if reply, _ := l.decide(l.owner(record), Request{Op: Peek}); reply.Used != 90 {
		t.Errorf("%d permits are held, want 90", reply.Used)
	}
}

func TestGoldenOfARecordWithSortedPermits(t *testing.T) {
	policy := &newFixture(t, fivePermits).policy
	k := keyState{now: keptNow, policy: policy, state: bucket.State{Updated: 999}, fullAt: 998, idle: maxIdle}
	k.permits = permits{sorted: permitList{}.with(permit{id: 1}).with(permit{id: 2, holder: 3, ends: 5}),
		removed: 1, first: 4, last: 5, holders: []uint64{0, 3}}
	k.permits.add(permit{id: 6, ends: 7})
	golden.Both(t, "record-permits", k.encode(nil), k, func(b []byte) (keyState, error) { return decodeKey(policy, b) })
}
