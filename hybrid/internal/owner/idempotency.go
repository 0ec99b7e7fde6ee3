package owner

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/keytable"
	"github.com/jatah-io/jatah/internal/wire"
)

// A request with an idempotency key leaves a memo: a small record with its decision, in the partition of its key.
// A repeat finds the memo, gets that decision, and changes nothing. Memo and key are written under one lock, and are
// tied (replica.Partition.Tie). So a backup has both the change and its memo, or neither.
//
// A refusal leaves a memo too. So all attempts of a take-all agree on whether it has passed, at any node.

const (
	// MemoLife is how long a request is remembered at least.
	IdempotencyTTL = time.Minute
	// memoStep rounds the ends of memos up, because each end costs a sweep of the partition.
	idempotencyStep = int64(5 * time.Second)
	// memoSlack is more than the age of a record is off after its way to another node.
	idempotencySlack = int64(time.Second)
)

// Once says that a request must be carried out only once, however often it comes.
type Idempotency struct {
	ID      [16]byte // a hash of the idempotency key, its scope and the call
	Scope   uint64   // the memos of one scope share their room
	Digest  uint64   // of the arguments, to tell another request with the same ID
	Attempt uint64   // random, and never 0; the same in all messages of one call
	Undo    Undo
}

// Undo says that a request gives back what a part of a take-all has taken under the same Once.
type Undo uint8

// The reasons to undo a part.
const (
	// UndoFailed follows an error. Another attempt may still pass, so the part stays if such an attempt has seen it.
	UndoFailed Undo = 1 + iota
	// UndoRefused follows a refusal that has a memo. No attempt can pass.
	UndoDenied
)

func (o *Idempotency) write(w *wire.Writer) {
	defer w.End(w.Begin())
	w.Blob(o.ID[:])
	for _, n := range [...]uint64{o.Scope, o.Digest, o.Attempt, uint64(o.Undo)} {
		w.Uint(n)
	}
}

func readIdempotency(in *wire.Reader) *Idempotency {
	defer in.End(in.Begin())
	o := new(Idempotency)
	copy(o.ID[:], in.Blob())
	o.Scope = in.Uint()
	o.Digest = in.Uint()
	o.Attempt = in.Uint()
	o.Undo = Undo(in.Uint())
	return o
}

// memo is the record of one request, unpacked.
type idempotencyRecord struct {
	name     string // see memoName
	expires  int64
	changes  uint64 // orders the records that one owner has written
	digest   uint64
	attempt  uint64 // the only attempt that has seen the decision; 0: several have
	undone   bool   // the tokens are back, so the next attempt is carried out anew
	op       Op
	decision Decision
	last     execution
	earlier  []execution // by other owners: see memo_merge.go
}

// execution says when and where a request was carried out.
type execution struct {
	epoch  uint32 // with serial, the version of the key that includes it
	serial uint64
	spent  int64 // the tokens that the version counts for it
	at     int64
	reset  time.Duration // Decision.ResetAfter
}

// memoName returns the key of a request's memo. It includes limit and key, because these say where the memo lies.
func idempotencyName(r *Request) string {
	b := binary.AppendUvarint(r.Idempotency.ID[:len(r.Idempotency.ID):len(r.Idempotency.ID)], uint64(len(r.Policy.Limit)))
	return string(b) + r.Policy.Limit + r.Key
}

// KeyOfMemo returns the limit and the key that a memo belongs to. Both are empty for a damaged name.
func KeyOfIdempotencyRecord(name string) (limit, key string) {
	rest := name[min(len(name), len(Idempotency{}.ID)):]
	n, size := binary.Uvarint([]byte(rest))
	if size <= 0 || n > uint64(len(rest)-size) {
		return "", ""
	}
	rest = rest[size:]
	return rest[:n], rest[n:]
}

// decideOnce is Decide for a request with an idempotency key.
func (o *Owner) decideIdempotent(p *replica.Partition, now int64, r *Request, d *Decision, lost bool) []Recall {
	m := o.beginIdempotent(p, now, r, d)
	if m == nil {
		return nil
	}
	k := o.apply(p, now, r, d, lost)
	defer k.free()
	o.finishIdempotent(p, m, k, r, d)
	return k.recalls
}

// openMemo looks for the memo of a request. If the request must be carried out, it returns the memo for closeMemo.
// Otherwise it returns nil, and d has the answer.
func (o *Owner) beginIdempotent(p *replica.Partition, now int64, r *Request, d *Decision) *idempotencyRecord {
	if !p.MayTie() {
		return nil // d says Retry
	}
	m := &idempotencyRecord{name: idempotencyName(r)}
	known := m.load(p, now)
	outcome := inForce
	if known {
		outcome = o.outcomeOf(p, now, m)
	}
	if outcome == reverted {
		m.undone = true
		m.attempt = 0
	}
	call := r.Idempotency
	switch {
	case call.Undo != 0:
		mayUndo := call.Undo == UndoDenied || m.attempt == call.Attempt
		if known && mayUndo && m.holdsTokens() && m.digest == call.Digest {
			r.At, r.Reset = m.last.at, m.last.reset
			return m
		}
		*d = Decision{Status: OK, Free: m.decision.Free, Used: m.decision.Used, ResetAfter: m.decision.ResetAfter}
	case !known:
		if o.hasMemoRoom(now, call.Scope) {
			return m
		}
		d.Status = IdempotencyFull
	case m.undone && m.attempt == call.Attempt: // a late message of an attempt that has ended
	case m.undone:
		return m
	case m.digest != call.Digest || outcome == committed:
		d.Status = Conflict
	default:
		*d = m.decision
		d.Duplicate = m.attempt != call.Attempt
		if d.Duplicate && m.attempt != 0 {
			m.attempt = 0
			m.store(p)
		}
		m.tie(p) // the backup may be new
	}
	return nil
}

// holdsTokens says that the request has passed, and was not undone.
func (m *idempotencyRecord) holdsTokens() bool { return m.decision.Status == OK && !m.undone }

// closeMemo remembers what has become of a request. k is its key, and has been stored.
func (o *Owner) finishIdempotent(p *replica.Partition, m *idempotencyRecord, k *key, r *Request, d *Decision) {
	if d.Status != OK && d.Status != Denied {
		return
	}
	m.attempt = r.Idempotency.Attempt
	m.undone = r.Idempotency.Undo != 0
	if m.undone {
		m.last.spent = 0
		m.store(p)
		return
	}
	done := execution{epoch: p.OwnerEpoch(), spent: k.spent, at: k.now, reset: d.ResetAfter}
	if i := k.version(done.epoch); i >= 0 {
		done.serial = k.versions[i].serial
	}
	if m.expires != 0 && m.last.epoch != done.epoch {
		m.noteEarlier(m.last)
	}
	m.last = done
	m.digest = r.Idempotency.Digest
	m.op = r.Op
	m.decision = *d
	expires := (k.now+int64(IdempotencyTTL)+idempotencySlack)/idempotencyStep*idempotencyStep + idempotencyStep
	livesLonger := expires > m.expires
	m.expires = expires
	bytes := m.store(p)
	if livesLonger {
		o.cfg.Idempotency.add(k.now, r.Idempotency.Scope, bytes)
	}
}

func (o *Owner) hasMemoRoom(now int64, scope uint64) bool {
	return !o.budget.Overdrawn() && o.cfg.Idempotency.fits(now, scope, o.budget.ForMemos())
}

// load reads the memo with m's name. It returns false if there is none.
func (m *idempotencyRecord) load(p *replica.Partition, now int64) bool {
	var r replica.Record
	return p.Get(budget.MemoTable, m.name, &r) && now < r.Expires && m.decode(&r)
}

// store writes the memo, and ties it to its key. It returns about the bytes that the memo takes.
func (m *idempotencyRecord) store(p *replica.Partition) int64 {
	m.changes++
	r := m.encode()
	p.Put(r, true)
	m.tie(p)
	return keytable.Size(1, len(r.Key)+len(r.Data))
}

func (m *idempotencyRecord) tie(p *replica.Partition) {
	p.Tie(budget.MemoTable, m.name)
	p.Tie(KeyOfIdempotencyRecord(m.name))
}

// encode returns the record of the memo. Times count from Record.Updated, so they mean the same on every node.
func (m *idempotencyRecord) encode() *replica.Record {
	var w wire.Writer
	head := w.Begin()
	for _, n := range [...]uint64{m.changes, m.digest, m.attempt, uint64(m.op)} {
		w.Uint(n)
	}
	w.Bool(m.undone)
	w.End(head)
	m.decision.Write(&w, m.op)
	for _, x := range slices.Concat([]execution{m.last}, m.earlier) {
		group := w.Begin()
		w.Uint(uint64(x.epoch))
		w.Uint(x.serial)
		w.Int(x.spent)
		w.Int(x.at - m.last.at)
		w.Int(int64(x.reset))
		w.End(group)
	}
	return &replica.Record{Table: budget.MemoTable, Key: m.name, Updated: m.last.at, Expires: m.expires,
		Data: w.Bytes()}
}

// decode unpacks a record. It returns false, and leaves m as it is, if the record is damaged.
func (m *idempotencyRecord) decode(r *replica.Record) bool {
	var in wire.Reader
	in.Reset(r.Data)
	head := in.Begin()
	read := idempotencyRecord{name: r.Key, expires: r.Expires, changes: in.Uint(), digest: in.Uint(), attempt: in.Uint(),
		op: Op(in.Uint()), undone: in.Bool()}
	in.End(head)
	read.decision.Read(&in, read.op)
	next := func() execution {
		defer in.End(in.Begin())
		return execution{epoch: uint32(in.Uint()), serial: in.Uint(), spent: in.Int(), at: r.Updated + in.Int(),
			reset: time.Duration(in.Int())}
	}
	read.last = next()
	for in.More() && in.Err() == nil {
		read.earlier = append(read.earlier, next())
	}
	if in.Err() != nil {
		return false
	}
	*m = read
	return true
}
