package hybrid

import (
	"context"
	"strings"

	"github.com/jatah-io/jatah/hybrid/internal/forward"
	"github.com/jatah-io/jatah/hybrid/internal/membership"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/wire"
)

// An instance neither knows the other instances nor can send to them. So a stateful member, its hub, passes on
// what it has to tell them: an invalidation to all, and the release or renewal of a permit to its issuer.

// broadcastThroughHub has a stateful member broadcast an Invalidate, and waits for it. If that member fails, it asks
// another.
func (e *Engine) broadcastThroughHub(ctx context.Context, notice *owner.Request) {
	notice.Op = owner.InvalidateAll
	for _, hub := range e.members.Hubs(notice.Partition, e.Now()) {
		done := make(chan struct{})
		ack := &acknowledgement{then: func() { close(done) }}
		r := &forward.Call{Body: notice, Handler: ack, To: hub, Class: forward.Confirmed}
		if now := e.Now(); !e.members.Responsive(hub, now) || !e.forwarder.Start(r, now) {
			continue
		}
		//jatah:mutant hub-of-reset-has-spare
		if e.Await(ctx, done) != WaitDone || ack.ok.Load() {
			return
		}
	}
}

// serveInvalidateAll is the hub's side of broadcastThroughHub. The hub waits for the members only half as long as the
// sender waits for the hub. Otherwise one dead member would make the sender time out, and conclude that the hub has
// failed.
func (e *Engine) serveInvalidateAll(notice owner.Request, now clock.Instant, then func()) {
	notice.Op, notice.Key = owner.Invalidate, strings.Clone(notice.Key)
	notice.Hash, notice.Partition = e.Limits.Place(notice.Policy.Limit, notice.Key)
	e.serveInvalidate(&notice)
	//jatah:mutant hub-waits-for-its-broadcast
	e.broadcast(&notice, now, now.Add(e.forwarder.Timeout(nil)), then)
}

// sendNotice sends a notice to a peer, or through it if onward names another node.
func (e *Engine) sendNotice(to *membership.Peer, onward string, msg []byte) {
	var w wire.Writer
	if onward != "" {
		forward.WriteOnward(&w, onward)
	}
	w.Raw(msg)
	if err := e.members.Network.Request(to.Name, w.Bytes(), func([]byte, error) {}); err != nil {
		e.stats.Unsent.Add(1)
	}
}

// mayPassOn reports whether a message of the given kind can concern a permit. A hub passes on no other message.
func mayPassOn(kind byte) bool {
	return kind == forward.Kind || kind == kindPermit || kind == kindRelease
}

// serveOnward passes a message on to the issuer of a permit, and its reply back. If the issuer is gone, this node
// answers instead. This node does not have the permit, so the sender learns that the permit has ended.
func (e *Engine) serveOnward(from string, in *wire.Reader, reply func([]byte)) {
	head := in.Begin()
	issuer := e.members.Peer(in.View())
	in.End(head)
	msg := []byte(in.Unknown())
	aboutPermits := len(msg) > 0 && mayPassOn(msg[0])
	switch {
	case in.Err() != nil || !aboutPermits:
		reply(nil)
	case issuer == nil:
		e.Serve(from, msg, reply)
	case msg[0] != forward.Kind:
		// Reply to a notice at once, because nobody needs the issuer's reply. If the hub waited for an issuer that has
		// just died, the sender would keep retransmitting the notice for half a minute, and use up the retransmissions that
		// its other requests to this healthy node need.
		_ = e.members.Call(issuer, msg, func([]byte, error) {})
		reply(nil)
	default:
		if err := e.members.Call(issuer, msg, func(answer []byte, _ error) { reply(answer) }); err != nil {
			reply(nil)
		}
	}
}
