package hybrid

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/jatah-io/jatah/hybrid/internal/ask"
	"github.com/jatah-io/jatah/hybrid/internal/members"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/hybrid/internal/standing"
	"github.com/jatah-io/jatah/internal/wire"
)

// The kinds of messages that the engine writes itself. Packages ask, replica and members have their own.
const (
	kindRecall        = 'C'
	kindThrottleReset = 'E'
	kindPermit        = 'P'
	kindRelease       = 'F'
)

var (
	readers = sync.Pool{New: func() any { return new(wire.Reader) }}
	writers = sync.Pool{New: func() any { return new(wire.Writer) }}
)

// ReceiveUrgent takes in what a member sent with Network.SendUrgent.
func (e *Engine) ReceiveUrgent(from string, msg []byte) { e.members.ReceiveUrgent(from, msg) }

// Receive takes in what a member sent with Network.Send. It keeps nothing of msg.
func (e *Engine) Receive(from string, msg []byte) { e.Serve(from, msg, func([]byte) {}) }

// Serve takes in what a member sent with Network.Request. It calls reply once, now or later. It keeps nothing of msg.
func (e *Engine) Serve(from string, msg []byte, reply func([]byte)) {
	now, in := e.Now(), readers.Get().(*wire.Reader)
	defer readers.Put(in)
	in.Reset(msg)
	var answer []byte
	kind := in.Uint()
	switch kind {
	case ask.Kind:
		e.serveAsks(now, in, reply)
	case ask.KindPrograms:
		e.servePrograms(slices.Clone(msg), reply)
	case standing.KindSync:
		answer = e.serveSync(now, in)
	case standing.KindRecall:
		answer = e.standing.Recalled(now, from, in)
	case kindThrottleReset:
		e.values.ForgetThrottle(in.View())
	case replica.Kind:
		peer := e.members.Peer(from)
		answer = e.owner.Store.Receive(now, from, in, func(sent int64) int64 { return peer.OwnTime(sent, now) })
	case replica.KindCopy:
		peer := e.members.Peer(from)
		answer = e.owner.Store.ReceiveCopy(now, from, in, func(sent int64) int64 { return peer.OwnTime(sent, now) })
	case replica.KindDeletions:
		peer := e.members.Peer(from)
		e.split.Store.ReceiveDeletions(in, func(sent int64) int64 { return peer.OwnTime(sent, now) }, e.started)
	case members.Kind:
		e.members.Receive(now, in)
	case kindRecall:
		e.recalled(now, in.View(), in.View(), owner.Recall{Holder: in.Uint(), ID: in.Uint(), Granted: in.Int()})
	case kindPermit:
		e.permits.update(e.budget, in.Uint(), now, in.Int())
	case kindRelease:
		e.releasedElsewhere(in.View(), in.View(), in.Uint())
	default:
		in.Fail(errors.New("jatah: unknown kind of message"))
	}
	if in.Err() != nil {
		e.stats.malformed.Add(1)
		e.cfg.Logger.Debug("message dropped", "from", from, "err", in.Err())
	}
	if kind != ask.Kind && kind != ask.KindPrograms {
		reply(answer)
	}
}

// call is Network.Request, also to this node itself.
func (e *Engine) call(to *members.Peer, msg []byte, done func([]byte, error)) error {
	if to != e.members.Self {
		return e.cfg.Network.Request(to.Name, msg, done)
	}
	e.Serve(to.Name, msg, func(reply []byte) { done(reply, nil) })
	return nil
}

// servePrograms is serveAsks on a goroutine of its own. A Handler may be slow, and other packets must not wait for it.
func (e *Engine) servePrograms(msg []byte, reply func([]byte)) {
	e.cfg.spawn(func() {
		ok := decoded(msg, func(in *wire.Reader) {
			in.Uint() // the kind
			e.serveAsks(e.Now(), in, reply)
		})
		if !ok {
			e.stats.malformed.Add(1)
		}
	})
}

// serveAsks decides the requests of one message. The reply waits for the backups that have to confirm.
func (e *Engine) serveAsks(now int64, in *wire.Reader, reply func([]byte)) {
	store, w := e.owner.Store, writers.Get().(*wire.Writer)
	w.Reset()
	var missing atomic.Int32
	release := func() {
		if missing.Add(-1) < 0 {
			reply(w.Bytes())
			writers.Put(w)
		}
	}
	ask.Read(in, w, e.members, now, func(r *owner.Request, d *owner.Decision, sent int64) {
		if now-sent > int64(e.cfg.AskTimeout)+e.members.Patience() {
			e.stats.stale.Add(1)
			return // the request has hung in a cut or a pause. Its node asks again if it still wants an answer.
		}
		if r.Op == owner.Run {
			if w.Len() < MaxCallBytes { // else the node asks again: the size of a reply is bounded
				e.values.serve(r, d)
			}
			return
		}
		r.Hash, r.Partition = e.place(r.Policy.Limit, r.Key)
		if r.Op == owner.Forget {
			e.serveForget(r)
			d.Status = owner.OK
			return
		}
		confirm := r.Policy.Confirmed()
		if confirm && store.Lag(r.Partition, now) > int64(e.cfg.AskTimeout) {
			confirm = false
			if r.Policy.NeedsBackup && (r.Op != owner.Peek || r.Credit.ID != 0) {
				return
			}
		}
		e.useOwnPolicy(r, now)
		for e.decide(now, r, d) && d.Status == owner.Retry {
			continue
		}
		if r.Op == owner.Refund && d.Status == owner.OK {
			e.serveForget(r)
		}
		changed := d.Status == owner.OK && r.Op != owner.Peek && r.Op != owner.Check ||
			d.Status == owner.Refused && r.Op == owner.Release // the backup may lack an earlier attempt
		if confirm && (changed || d.Granted > r.Credit.Granted) {
			missing.Add(1)
			store.Confirm(r.Partition, r.Policy.Limit, strings.Clone(r.Key), release)
		} else if r.Op == owner.Release && d.Status == owner.OK && r.Policy.Confirmed() {
			e.releaseAgain(*r, now)
		}
	})
	if missing.Load() > 0 {
		store.Flush(now)
	}
	release()
}

// useOwnPolicy replaces the request's policy by this node's, if it defines a limit of the same kind.
func (e *Engine) useOwnPolicy(r *owner.Request, now int64) {
	own := e.policyFor(r.Policy.Limit, r.Policy.Plan, r.Key)
	if own == nil || own.Permits != r.Policy.Permits || own.Split || r.Policy.Split {
		return
	}
	if len(r.Debt.Data) > 0 && own.Text != r.Policy.Text {
		r.Debt.Data = slices.Clone(r.Debt.Data)
		r.Debt = own.Rule.Convert(r.Debt, now, r.Policy.Rule, true)
	}
	r.Policy = own
}

// releaseAgain repeats a release that a silent backup has missed, once another member has the record.
// The backup may be the owner by then, and still list the permit. A long silence must not fill the memory.
func (e *Engine) releaseAgain(r owner.Request, now int64) {
	if store := e.owner.Store; store.Lag(r.Partition, now) < owner.SettleWithin {
		r.Key, r.Debt.Data = strings.Clone(r.Key), nil
		store.Confirm(r.Partition, r.Policy.Limit, r.Key, func() { e.fallback.Owe(r, e.Now()) })
	}
}

// decide lets this node's owner decide. It returns true if credit has come back, so that a retry is worth it at once.
func (e *Engine) decide(now int64, r *owner.Request, d *owner.Decision) (again bool) {
	o := e.owner
	if r.Policy.Split {
		o = e.split
	}
	shared := e.onSharedKey(o, r, now)
	if e.lacksSharedRoom(r) {
		unforced := *r
		unforced.Force = false
		r = &unforced
	}
	recalls := o.Decide(now, r, d)
	if d.Status == owner.Full {
		e.makeRoom(e.searchFor(r.Policy.Limit), func() bool {
			recalls = o.Decide(e.Now(), r, d)
			return d.Status != owner.Full
		})
	}
	if r.Op == owner.Refund || r.Op == owner.Reset {
		e.overflow.enforced.retryAt.Store(0) // the key may be full before its time
		e.overflow.dryRun.retryAt.Store(0)
	}
	if d.Status == owner.Full {
		e.overflow.lastAt.Store(now)
	} else if shared && d.Status == owner.OK {
		d.Status = owner.Full
	}
	e.sendRecalls()
	for _, recall := range recalls {
		switch holder := e.members.Running(recall.Holder); holder {
		case nil:
		case e.members.Self:
			// After a change of mode the credit goes back to the other store, so a retry would find nothing new.
			own, ok := e.Lookup(r.Policy.Limit)
			if ok && e.recalled(now, r.Policy.Limit, r.Key, recall) && own.def.Load().Split == r.Policy.Split {
				again = true
			}
		default:
			var w wire.Writer
			w.Uint(kindRecall)
			w.String(r.Policy.Limit)
			w.String(r.Key)
			w.Uint(recall.Holder)
			w.Uint(recall.ID)
			w.Int(recall.Granted)
			if e.cfg.Network.Send(holder.Name, w.Bytes()) != nil {
				e.stats.unsent.Add(1)
			}
		}
	}
	return again
}
