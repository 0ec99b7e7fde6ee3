package allowance

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/lowbalance"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/wire"
)

// The first field of a message.
const (
	KindSync   = 'S' // from a node to an owner; see ReadSync
	KindRecall = 'N' // from an owner to a node; see Table.Recalled
)

// newPolicy begins an item of a sync that names a policy. Any other item begins with the number of its policy.
// A later version may use lower numbers for new items, each with one group.
const newPolicy = -1

var (
	writers = sync.Pool{New: func() any { return new(wire.Writer) }}
	readers = sync.Pool{New: func() any { return new(wire.Reader) }}
)

// flight is one sync on its way.
type flight struct {
	routes   *routes
	link     *link
	sent     int64
	msg      *wire.Writer
	policies []*owner.Policy
	uses     []use
	more     bool // not all uses of the link fit
}

// use is one account in a sync. total is the Total of the uses that the sync reports for it.
type use struct {
	account *Account
	total   int64
}

func newFlight(r *routes, l *link, now int64) *flight {
	w := writers.Get().(*wire.Writer)
	w.Reset()
	w.Uint(KindSync)
	head := w.Begin()
	w.Uint(r.process)
	w.Int(now)
	writeTable(w, r.table)
	w.Uint(uint64(l.cursor))
	w.End(head)
	return &flight{routes: r, link: l, sent: now, msg: w}
}

func writeTable(w *wire.Writer, id replica.ViewID) {
	w.Uint(id.Cluster)
	w.Uint(id.Epoch)
}

func readTable(in *wire.Reader) replica.ViewID {
	return replica.ViewID{Cluster: in.Uint(), Epoch: in.Uint()}
}

// addPolicy returns the number of a policy in the sync. The reply says whether the owner accepts the policy.
func (f *flight) addPolicy(policy *owner.Policy) int {
	if i := slices.Index(f.policies, policy); i >= 0 {
		return i
	}
	f.msg.Int(newPolicy)
	policy.Write(f.msg)
	f.policies = append(f.policies, policy)
	return len(f.policies) - 1
}

// addUses adds the uses of an account, unless the sync would exceed room bytes. The first uses always fit.
func (f *flight) addUses(a *Account, room int) bool {
	size, policies := f.msg.Len(), len(f.policies)
	number := f.addPolicy(a.policy)
	f.msg.Int(int64(number))
	f.msg.String(a.key)
	uses := a.report(f.sent)
	uses.Write(f.msg, f.sent)
	if f.msg.Len() > room && len(f.uses) > 0 {
		f.msg.Truncate(size)
		f.policies = f.policies[:policies]
		return false
	}
	f.uses = append(f.uses, use{a, uses.Total})
	return true
}

// Sync is a sync as an owner has read it, without its uses.
type Sync struct {
	From   uint64 // the process
	Table  replica.ViewID
	Cursor lowbalance.Position
	Policy []*owner.Policy // under which the node wants standing credit; nil: this version does not know the rule
}

// ReadSync reads a sync of which the kind has been read. It calls count for the uses of each key. The request is good
// during that call, and its Policy may be nil. ownTime converts a time of the sender's clock.
func ReadSync(in *wire.Reader, ownTime func(process uint64, at int64) int64, count func(*owner.Request)) Sync {
	head := in.Begin()
	s := Sync{From: in.Uint()}
	sent := ownTime(s.From, in.Int())
	s.Table = readTable(in)
	s.Cursor = lowbalance.Position(in.Uint())
	in.End(head)
	var r owner.Request
	for in.More() {
		number := in.Int()
		if number == newPolicy {
			s.Policy = append(s.Policy, owner.ReadPolicy(in))
			continue
		}
		if number < newPolicy {
			in.End(in.Begin())
			continue
		}
		if number >= int64(len(s.Policy)) {
			in.Fail(errors.New("standing: uses without policy"))
			break
		}
		r = owner.Request{Op: owner.Report, From: s.From, Policy: s.Policy[number], Key: in.View()}
		r.Usage.Read(in, sent)
		if in.Err() == nil {
			count(&r)
		}
	}
	return s
}

// Reply is an owner's reply to a sync.
type Reply struct {
	Counts   []Count // for each key of the sync
	Accepted []bool  // for each of Sync.Policy
	Leased   bool
	News     lowbalance.News // as of a time after the uses were counted
}

// Count says whether the owner has counted the uses of a key. The other fields are those of owner.Decision.
type Count struct {
	OK         bool
	Used       int64
	ResetAfter time.Duration
}

// Write appends the reply.
func (r *Reply) Write(w *wire.Writer) {
	for _, c := range r.Counts {
		count := w.Begin()
		w.Bool(c.OK)
		w.Int(c.Used)
		w.Int(int64(c.ResetAfter))
		w.End(count)
	}
	defer w.End(w.Begin())
	for _, accepted := range r.Accepted {
		w.Bool(accepted)
	}
	w.Bool(r.Leased)
	r.News.Write(w)
}

func readReply(reply []byte, f *flight) (r Reply, ok bool) {
	in := readers.Get().(*wire.Reader)
	defer readers.Put(in)
	in.Reset(reply)
	r.Counts = make([]Count, len(f.uses))
	for i := range r.Counts {
		count := in.Begin()
		r.Counts[i] = Count{OK: in.Bool(), Used: in.Int(), ResetAfter: time.Duration(max(0, in.Int()))}
		in.End(count)
	}
	rest := in.Begin()
	for range f.policies {
		r.Accepted = append(r.Accepted, in.Bool())
	}
	r.Leased = in.Bool()
	r.News.Read(in)
	in.End(rest)
	return r, in.Err() == nil
}

// WriteRecall writes a message for Table.Recalled.
func WriteRecall(w *wire.Writer, r *lowbalance.Recall) {
	w.Uint(KindRecall)
	defer w.End(w.Begin())
	writeTable(w, r.Table)
	r.News.Write(w)
}

func readRecall(in *wire.Reader) (table replica.ViewID, news lowbalance.News) {
	defer in.End(in.Begin())
	table = readTable(in)
	news.Read(in)
	return table, news
}
