package kv

import (
	"bytes"

	"github.com/jatah-io/jatah/hybrid/internal/forward"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/wire"
)

// Receive handles a message of forward.KindCalls. It calls reply once, later, and does not keep msg.
func (v *Values) Receive(msg []byte, reply func([]byte)) {
	calls := bytes.Clone(msg)
	v.cfg.Spawn(func() { v.serveCalls(calls, reply) }) // a Handler may be slow, and must not delay other packets
}

// serveCalls executes the calls of one message. A call that it skips keeps the status Retry.
func (v *Values) serveCalls(msg []byte, reply func([]byte)) {
	now := v.cfg.Now()
	in, w := wire.GetReader(msg), wire.GetWriter()
	defer w.Release()
	in.Uint() // the kind
	forward.Read(in, w, v.cfg.Members, now, func(r *owner.Request, d *owner.Decision, sent int64) {
		if v.cfg.Stale(now, sent) {
			v.cfg.Stats.Stale.Add(1)
		} else if w.Len() < MaxCallBytes {
			v.serveCall(r, d)
		}
	})
	v.release(in)
	reply(w.Bytes())
}

func (v *Values) serveCall(r *owner.Request, d *owner.Decision) {
	in := wire.GetReader(owner.As[owner.Opaque](r.Args))
	defer v.release(in)
	in.Begin()
	request := in.Blob()
	if in.Err() == nil {
		reply, status := v.handle(request, nil)
		d.Status, d.Result = status, owner.Opaque(reply)
	}
}

// release returns a reader to its pool, and counts its message if that was malformed.
func (v *Values) release(in *wire.Reader) {
	if in.Err() != nil {
		v.cfg.Stats.Malformed.Add(1)
	}
	in.Release()
}
