package kv

import (
	"bytes"

	"github.com/jatah-io/jatah/hybrid/internal/forward"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/wire"
	"github.com/jatah-io/jatah/ring"
)

// The kinds of messages that Values.Receive handles.
const (
	KindCalls = forward.KindCalls
	KindReset = 'E' // the throttle of a key was reset
	KindClear = 'K' // the throttles of a space were cleared in a range of partitions
)

// Receive handles a message of one of this package's kinds. It calls reply once, now or later, and does not keep msg.
func (v *Values) Receive(kind uint64, msg []byte, reply func([]byte)) {
	if kind == KindCalls {
		calls := bytes.Clone(msg)
		v.cfg.Spawn(func() { v.serveCalls(calls, reply) }) // a Handler may be slow, and must not delay other packets
		return
	}
	v.decode(msg, func(in *wire.Reader) {
		in.Uint() // the kind
		defer in.End(in.Begin())
		if kind == KindReset {
			v.ForgetThrottle(in.View())
			return
		}
		space, first, count := int(in.Uint()%Spaces), int(in.Uint()), int(in.Uint())
		if in.Err() == nil {
			v.forgetThrottlesIn(space, first, count)
		}
	})
	reply(nil)
}

// serveCalls executes the calls of one message. A call that it skips keeps the status Retry.
func (v *Values) serveCalls(msg []byte, reply func([]byte)) {
	now := v.cfg.Now()
	w := wire.GetWriter()
	defer w.Release()
	v.decode(msg, func(in *wire.Reader) {
		in.Uint() // the kind
		forward.Read(in, w, v.cfg.Members, now, func(r *owner.Request, d *owner.Decision, sent int64) {
			if v.cfg.Stale(now, sent) {
				v.cfg.Stats.Stale.Add(1)
			} else if w.Len() < MaxCallBytes {
				v.serveCall(r, d)
			}
		})
	})
	reply(w.Bytes())
}

func (v *Values) serveCall(r *owner.Request, d *owner.Decision) {
	var slot uint64
	var request []byte
	ok := v.decode(r.Body, func(in *wire.Reader) {
		defer in.End(in.Begin())
		slot = in.Uint()
		request = in.Blob()
		if slot >= ring.Slots {
			in.Fail(wire.ErrMalformed)
		}
	})
	if ok {
		d.Body, d.Status = v.handle(int(slot), request, nil)
	}
}

// encode returns what write writes.
func encode(write func(*wire.Writer)) []byte {
	w := wire.GetWriter()
	defer w.Release()
	write(w)
	return bytes.Clone(w.Bytes())
}

// decode calls read with a reader of msg. If msg is malformed, it counts that and returns false.
func (v *Values) decode(msg []byte, read func(*wire.Reader)) (ok bool) {
	in := wire.GetReader(msg)
	defer in.Release()
	read(in)
	if in.Err() != nil {
		v.cfg.Stats.Malformed.Add(1)
	}
	return in.Err() == nil
}
