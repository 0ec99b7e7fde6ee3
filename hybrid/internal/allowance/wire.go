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

func newWriter() *wire.Writer {
	w := writers.Get().(*wire.Writer)
	w.Reset()
	return w
}

func newReader(msg []byte) *wire.Reader {
	in := readers.Get().(*wire.Reader)
	in.Reset(msg)
	return in
}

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
	w := newWriter()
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
type syncHeader struct {
	from     uint64 // the process
	view     replica.ViewID
	cursor   lowbalance.Position
	policies []*owner.Policy // under which the node wants standing credit; nil: this version does not know the rule
}

// ReadSync reads a sync of which the kind has been read. It calls count for the uses of each key. The request is good
// during that call, and its Policy may be nil. ownTime converts a time of the sender's clock.
func readSync(in *wire.Reader, ownTime func(process uint64, at int64) int64, count func(*owner.Request)) syncHeader {
	head := in.Begin()
	s := syncHeader{from: in.Uint()}
	sent := ownTime(s.from, in.Int())
	s.view = readTable(in)
	s.cursor = lowbalance.Position(in.Uint())
	in.End(head)
	var r owner.Request
	for in.More() {
		number := in.Int()
		if number == newPolicy {
			s.policies = append(s.policies, owner.ReadPolicy(in))
			continue
		}
		if number < newPolicy {
			in.End(in.Begin())
			continue
		}
		if number >= int64(len(s.policies)) {
			in.Fail(errors.New("standing: uses without policy"))
			break
		}
		r = owner.Request{Op: owner.Report, From: s.from, Policy: s.policies[number], Key: in.View()}
		r.Usage.Read(in, sent)
		if in.Err() == nil {
			count(&r)
		}
	}
	return s
}

// Reply is an owner's reply to a sync.
type syncReply struct {
	results  []result // for each key of the sync
	accepted []bool   // for each of Sync.Policy
	leased   bool
	update   lowbalance.Update // as of a time after the uses were counted
}

// Count says whether the owner has counted the uses of a key. The other fields are those of owner.Decision.
type result struct {
	ok         bool
	used       int64
	resetAfter time.Duration
}

// Write appends the reply.
func (r *syncReply) write(w *wire.Writer) {
	for _, c := range r.results {
		count := w.Begin()
		w.Bool(c.ok)
		w.Int(c.used)
		w.Int(int64(c.resetAfter))
		w.End(count)
	}
	defer w.End(w.Begin())
	for _, accepted := range r.accepted {
		w.Bool(accepted)
	}
	w.Bool(r.leased)
	r.update.Write(w)
}

func readReply(reply []byte, f *flight) (r syncReply, ok bool) {
	in := newReader(reply)
	defer readers.Put(in)
	r.results = make([]result, len(f.uses))
	for i := range r.results {
		count := in.Begin()
		r.results[i] = result{ok: in.Bool(), used: in.Int(), resetAfter: time.Duration(max(0, in.Int()))}
		in.End(count)
	}
	rest := in.Begin()
	for range f.policies {
		r.accepted = append(r.accepted, in.Bool())
	}
	r.leased = in.Bool()
	r.update.Read(in)
	in.End(rest)
	return r, in.Err() == nil
}

// WriteRecall writes a message for Table.Recalled.
func writeRecall(w *wire.Writer, r *lowbalance.Recall) {
	w.Uint(KindRecall)
	defer w.End(w.Begin())
	writeTable(w, r.View)
	r.Update.Write(w)
}

func readRecall(in *wire.Reader) (table replica.ViewID, news lowbalance.Update) {
	defer in.End(in.Begin())
	table = readTable(in)
	news.Read(in)
	return table, news
}
