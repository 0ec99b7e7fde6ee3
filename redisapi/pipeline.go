package redisapi

import (
	"context"
	"slices"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/connections"
	"github.com/jatah-io/jatah/redisapi/internal/keyspace"
	"github.com/jatah-io/jatah/redisapi/internal/resp"
	"github.com/jatah-io/jatah/ring"
)

const (
	// maxGaps is how many replies one connection waits for at once.
	maxGaps = 128
	// maxLongReplies is how many long replies a node asks for at once. A reply counts only when it has arrived.
	maxLongReplies = 4
	// keptForCall is the largest buffer that an idle call keeps, in bytes.
	keptForCall = 2 << 10
	// gapBytes estimates a gap with its call. requestWeight counts the copies of a request on its way to the owner.
	gapBytes      = 512
	requestWeight = 4
)

// pipeline holds the commands that were read together and need an owner.
//
// Other replies go straight to conn.out. A command that needs an owner leaves a gap there, and settle fills the gaps.
// The order within a slot rests on one rule: the gaps of a slot belong to one call, or to one CL.THROTTLE.
// A command that would break the rule settles the pipeline first. Credit is not used in a slot with gaps.
type pipeline struct {
	gaps    []gap
	calls   []*call
	bytes   int                // in the requests of calls
	replies int                // bytes in the replies of calls
	sources int                // bytes in the scripts of gaps
	joined  int                // bytes that collect has got for the present command
	deletes bool               // the calls may have a DEL or UNLINK
	scratch []byte             // for encoding one command
	between []byte             // the replies between the gaps, during settle
	collect func(reply []byte) // if not nil, it gets the replies of calls in place of the client
}

// gap is the place of a reply that is not known yet.
type gap struct {
	at   int // in conn.out
	slot int

	call   *call  // nil: the gap is for CL.THROTTLE
	from   int    // where the command starts in call.units
	script string // the source, if the command is an EVAL

	limit   *hybrid.Limit
	pending *hybrid.Pending
	burst   int64
}

// call brings the commands of one slot to the owner.
type call struct {
	hybrid.Call
	units   []byte // all commands and transactions; see program
	waiting bool
	unread  []byte // the rest of Reply
}

// size estimates the bytes that the pipeline holds.
func (p *pipeline) size() int {
	calls := gapBytes*len(p.gaps) + requestWeight*p.bytes + p.sources + p.replies
	return calls + p.joined + cap(p.scratch) + cap(p.between)
}

// find returns a gap of the slot, or nil.
func (p *pipeline) find(slot int) *gap {
	for i := range p.gaps {
		if p.gaps[i].slot == slot {
			return &p.gaps[i]
		}
	}
	return nil
}

// waitsFor reports whether an earlier command in the slot of key has not been carried out yet.
func (p *pipeline) waitsFor(key string) bool {
	return len(p.gaps) > 0 && p.find(ring.Slot(key)) != nil
}

// route sends a command to the owner of its keys. A command without keys runs in slot 0.
func (c *conn) route(cmd *spec, keys, args [][]byte) {
	slot := 0
	if len(keys) > 0 {
		slot = ring.Slot(view(keys[0]))
	}
	switch {
	case len(keys) < 2 || allIn(slot, keys[1:]):
		c.forward(slot, resp.AppendCommand(c.pipeline.scratch, args...))
	case cmd.flags&splits != 0:
		c.split(cmd, args)
	default:
		c.fail(errCrossSlot)
	}
}

func allIn(slot int, keys [][]byte) bool {
	return !slices.ContainsFunc(keys, func(key []byte) bool { return ring.Slot(view(key)) != slot })
}

func (c *conn) encode(request []byte, cmd *spec, args [][]byte) []byte {
	if cmd.encode != nil {
		return cmd.encode(c.server, request, args)
	}
	return resp.AppendCommand(request, args...)
}

// forward adds a command or a transaction to the call of its slot. The memory of encoded becomes pipeline.scratch.
func (c *conn) forward(slot int, encoded []byte) {
	p := &c.pipeline
	p.scratch = reuse(encoded, keptBuffer)
	if len(encoded) >= keyspace.MaxMessage {
		c.fail(errLargeRequest)
		return
	}
	earlier := p.find(slot)
	if earlier != nil && earlier.call == nil || len(p.gaps) == maxGaps || p.bytes+len(encoded) >= keyspace.MaxMessage {
		c.settle()
		earlier = nil
	}
	var to *call
	if earlier != nil {
		to = earlier.call
	} else {
		to = c.server.idleCalls.Get().(*call)
		to.Slot = slot
		p.calls = append(p.calls, to)
	}
	p.gaps = append(p.gaps, gap{at: len(c.out.Buf), slot: slot, call: to, from: len(to.units)})
	to.units = append(to.units, encoded...)
	p.bytes += len(encoded)
}

// start sends units of a call to the owner, unless the connection is evicted.
func (c *conn) start(to *call, units []byte, options byte) {
	if !c.charge() {
		to.Err = connections.ErrEvicted
		return
	}
	if c.out.RESP3 {
		options |= optionRESP3
	}
	to.Request = append(append(to.Request[:0], options), units...)
	to.Slow = options&optionLongRun != 0
	c.pipeline.replies -= len(to.Reply)
	if to.waiting = !c.server.values.Start(&to.Call); !to.waiting {
		c.arrived(to)
	}
}

// wait returns when a call has its reply.
func (c *conn) wait(to *call) {
	if to.waiting {
		to.Wait()
		to.waiting = false
		c.arrived(to)
	}
}

func (c *conn) arrived(to *call) {
	if cap(to.Reply) > len(to.Reply)+keptForCall { // a command that was undone has left its long reply there
		to.Reply = append([]byte(nil), to.Reply...)
	}
	to.unread = to.Reply
	c.pipeline.replies += len(to.Reply)
	c.charge()
}

// askAgain sends units of a call when the semaphore has room, and waits for the reply.
func (c *conn) askAgain(to *call, units []byte, options byte, semaphore chan struct{}) {
	var stopping <-chan struct{}
	if options&optionLongRun != 0 { // a stop does not wait for a queue of long runs
		stopping = c.server.stopping.Done()
	}
	select {
	case <-stopping:
		to.Err = hybrid.ErrUndecided
	case semaphore <- struct{}{}:
		c.start(to, units, options)
		c.wait(to)
		<-semaphore
	case <-c.socket.Evicted():
		to.Err = connections.ErrEvicted
	}
}

// settle starts all calls, so that they travel together, and then fills the gaps in their order.
func (c *conn) settle() {
	p := &c.pipeline
	if len(p.gaps) == 0 {
		return
	}
	for _, to := range p.calls {
		c.start(to, to.units, 0)
	}
	for _, to := range p.calls {
		c.wait(to) // all replies must count before a flush waits for the client
	}
	at := p.gaps[0].at
	p.between = append(p.between, c.out.Buf[at:]...)
	c.out.Buf = c.out.Buf[:at]
	rest := p.between
	for i := range p.gaps {
		g := &p.gaps[i]
		c.out.Buf = append(c.out.Buf, rest[:g.at-at]...)
		rest, at = rest[g.at-at:], g.at
		c.fill(g)
		if len(c.out.Buf) > keptBuffer/2 {
			c.flush()
		}
	}
	c.out.Buf = append(c.out.Buf, rest...)
	for _, to := range p.calls {
		if p.deletes {
			c.server.noteDeleted(to.units)
		}
		to.units, to.Reply = reuse(to.units, keptForCall), reuse(to.Reply, keptForCall)
		to.Request, to.unread = reuse(to.Request, keptForCall), nil
		c.server.idleCalls.Put(to)
	}
	clear(p.gaps)
	clear(p.calls)
	p.replies, p.sources = 0, 0
	p.gaps, p.calls, p.bytes, p.between = p.gaps[:0], p.calls[:0], 0, reuse(p.between, keptBuffer)
}

func (c *conn) fill(g *gap) {
	switch {
	case g.call == nil:
		d := g.limit.Finish(context.Background(), g.pending)
		c.throttleReply(g.burst, &d)
	case c.pipeline.collect != nil:
		reply := c.await(g)
		c.pipeline.joined = min(c.pipeline.joined+len(reply), keyspace.MaxMessage)
		c.pipeline.collect(reply)
	default:
		c.relay(c.await(g))
	}
}

// await returns the reply for a gap. If the owner stopped before the gap's command, await sends the rest again.
func (c *conn) await(g *gap) []byte {
	to := g.call
	if to.Err == nil && len(to.unread) == 0 {
		c.askAgain(to, to.units[g.from:], optionLongReply, c.server.longReplies)
	}
	if to.Err == nil && len(to.unread) == 0 {
		c.runLong(g)
	}
	if to.Err != nil {
		return errorReply(errEngine(to.Err))
	}
	n := resp.ReplyLen(to.unread)
	if n <= 0 {
		return errorReply("ERR the owner of the key sent a broken reply")
	}
	reply := to.unread[:n]
	if to.unread = to.unread[n:]; len(to.unread) == 0 && cap(to.Reply) > keptForCall {
		c.pipeline.replies -= len(to.Reply) // or a pipeline of long replies would keep them all
		to.Reply, to.unread = nil, nil
	}
	return reply
}

// relay passes an owner's reply on to the client.
func (c *conn) relay(reply []byte) {
	if isError(reply) {
		c.server.countError(view(reply[1:]))
	}
	c.out.Buf = append(c.out.Buf, reply...)
}

// gather gives the replies to the commands that send forwards to collect, and not to the client.
func (c *conn) gather(send func(), collect func(reply []byte)) {
	c.settle()
	c.pipeline.collect = collect
	send()
	c.settle()
	c.pipeline.collect = nil
}

func errorReply(text string) []byte {
	var w resp.Writer
	w.Error(text)
	return w.Buf
}

func isError(reply []byte) bool { return reply[0] == '-' }
