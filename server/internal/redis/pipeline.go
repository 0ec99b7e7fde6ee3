package redis

import (
	"slices"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/hybrid/kv"
	"github.com/jatah-io/jatah/internal/connections"
	"github.com/jatah-io/jatah/ring"
	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

const (
	// maxGaps is how many replies one connection waits for at once.
	maxGaps = 128
	// maxLongReplies is how many long replies a node requests at once. A reply counts only when it has arrived.
	maxLongReplies = 4
	// keptForCall is the largest buffer that an idle call keeps, in bytes.
	keptForCall = 2 << 10
	// gapBytes estimates a gap with its call. requestWeight counts the copies of a request on its way to the owner.
	gapBytes      = 512
	requestWeight = 4
)

// pipeline holds the commands that were read together and need an owner.
//
// Other replies go straight to conn.out. A command that needs an owner leaves a gap there, and drain fills the gaps.
// The order within a slot rests on one rule: the gaps of a slot belong to one call.
// Unless the slots are spread, all keys count as slot 0, and a pipeline needs only one call.
type pipeline struct {
	gaps  []gap
	calls []*slotCall

	requestBytes int // in the requests of calls
	replyBytes   int // in the replies of calls
	scriptBytes  int // in the scripts of gaps
	joinedBytes  int // that collect has got for the current command

	scratch []byte             // for encoding one command
	between []byte             // the replies between the gaps, during drain
	collect func(reply []byte) // if not nil, it gets the replies of calls in place of the client
}

// gap is the place of a reply that is not known yet.
type gap struct {
	at   int // in conn.out
	slot int

	call   *slotCall
	from   int    // where the command starts in slotCall.units
	script string // the source, if the command is an EVAL

}

// slotCall brings the commands of one slot to the owner.
type slotCall struct {
	kv.Call
	units   []byte // all commands and transactions; see program
	waiting bool
	unread  []byte // the rest of Reply
}

// reset empties a call for its next use.
func (call *slotCall) reset() {
	call.units = reuse(call.units, keptForCall)
	call.Request = reuse(call.Request, keptForCall)
	call.Reply = reuse(call.Reply, keptForCall)
	call.unread = nil
}

// lacksReply says that the owner has stopped before the next unit.
func (call *slotCall) lacksReply() bool { return call.Err == nil && len(call.unread) == 0 }

// reset forgets all gaps and calls.
func (p *pipeline) reset() {
	clear(p.gaps)
	clear(p.calls)
	p.gaps = p.gaps[:0]
	p.calls = p.calls[:0]
	p.between = reuse(p.between, keptBuffer)
	p.requestBytes = 0
	p.replyBytes = 0
	p.scriptBytes = 0
}

// size estimates the bytes that the pipeline holds.
func (p *pipeline) size() int {
	calls := gapBytes*len(p.gaps) + requestWeight*p.requestBytes + p.scriptBytes + p.replyBytes
	return calls + p.joinedBytes + cap(p.scratch) + cap(p.between)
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

// route sends a command to the owner of its keys.
func (c *conn) route(cmd *spec, keys, args [][]byte) {
	slot, shared := c.server.slotOfAll(keys)
	switch {
	case shared:
		c.forward(slot, resp.AppendCommand(c.pipeline.scratch, args...))
	case cmd.flags&splits != 0:
		c.split(cmd, args)
	default:
		c.fail(errCrossSlot)
	}
}

// slotOf returns the slot in which the commands for a key run.
func (s *Server) slotOf(key []byte) int {
	if !s.spread {
		return 0
	}
	return ring.Slot(view(key))
}

// slotOfAll returns the slot of the first key, and whether all keys share it. A command without keys runs in slot 0.
func (s *Server) slotOfAll(keys [][]byte) (slot int, shared bool) {
	if len(keys) == 0 {
		return 0, true
	}
	slot = s.slotOf(keys[0])
	return slot, s.allIn(slot, keys[1:])
}

func (s *Server) allIn(slot int, keys [][]byte) bool {
	return !slices.ContainsFunc(keys, func(key []byte) bool { return s.slotOf(key) != slot })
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
	if len(encoded) > maxUnits {
		c.fail(errLargeRequest)
		return
	}
	earlier := p.find(slot)
	full := len(p.gaps) == maxGaps || p.requestBytes+len(encoded) > maxUnits
	if full {
		c.drain()
		earlier = nil
	}
	var call *slotCall
	if earlier != nil {
		call = earlier.call
	} else {
		call = c.server.idleCalls.Get().(*slotCall)
		call.Slot = slot
		p.calls = append(p.calls, call)
	}
	p.gaps = append(p.gaps, gap{at: len(c.out.Buf), slot: slot, call: call, from: len(call.units)})
	call.units = append(call.units, encoded...)
	p.requestBytes += len(encoded)
}

// start sends units of a call to the owner, unless the connection is evicted.
func (c *conn) start(call *slotCall, units []byte, options byte) {
	if !c.countMemory() {
		call.Err = connections.ErrEvicted
		return
	}
	if c.out.RESP3 {
		options |= optionRESP3
	}
	call.Request = append(call.Request[:0], options, byte(c.db))
	call.Request = append(call.Request, units...)
	call.Slow = options&optionLongRun != 0
	c.pipeline.replyBytes -= len(call.Reply)
	done := c.server.values.Start(&call.Call)
	call.waiting = !done
	if done {
		c.arrived(call)
	}
}

// wait returns when a call has its reply.
func (c *conn) wait(call *slotCall) {
	if call.waiting {
		call.Wait()
		call.waiting = false
		c.arrived(call)
	}
}

// arrived counts the reply of a call against the memory of the connection.
func (c *conn) arrived(call *slotCall) {
	if cap(call.Reply) > len(call.Reply)+keptForCall { // a command that was undone has left its long reply there
		call.Reply = append([]byte(nil), call.Reply...)
	}
	call.unread = call.Reply
	c.pipeline.replyBytes += len(call.Reply)
	c.countMemory()
}

// resend sends units of a call once it has acquired turns, and waits for the reply.
func (c *conn) resend(call *slotCall, units []byte, options byte, turns semaphore) {
	var stopping <-chan struct{}
	if options&optionLongRun != 0 { // a stop does not wait for a queue of long runs
		stopping = c.server.stopping.Done()
	}
	select {
	case <-stopping:
		call.Err = hybrid.ErrUnavailable
	case turns <- struct{}{}:
		c.start(call, units, options)
		c.wait(call)
		<-turns
	case <-c.socket.Evicted():
		call.Err = connections.ErrEvicted
	}
}

// drain starts all calls, so that they travel together, and then fills the gaps in their order.
func (c *conn) drain() {
	p := &c.pipeline
	if len(p.gaps) == 0 {
		return
	}
	for _, call := range p.calls {
		c.start(call, call.units, 0)
	}
	for _, call := range p.calls {
		c.wait(call) // all replies must count before a flush waits for the client
	}
	c.fillGaps()
	for _, call := range p.calls {
		call.reset()
		c.server.idleCalls.Put(call)
	}
	p.reset()
}

// fillGaps writes the output again from the first gap on, with the missing replies in their places.
func (c *conn) fillGaps() {
	p := &c.pipeline
	first := p.gaps[0].at
	p.between = append(p.between, c.out.Buf[first:]...)
	c.out.Buf = c.out.Buf[:first]
	copied := 0 // of p.between
	for i := range p.gaps {
		g := &p.gaps[i]
		c.out.Buf = append(c.out.Buf, p.between[copied:g.at-first]...)
		copied = g.at - first
		c.fill(g)
		if len(c.out.Buf) > keptBuffer/2 {
			c.flush()
		}
	}
	c.out.Buf = append(c.out.Buf, p.between[copied:]...)
}

// fill writes the reply of one gap.
func (c *conn) fill(g *gap) {
	switch {
	case c.pipeline.collect != nil:
		reply := c.await(g)
		c.pipeline.joinedBytes = min(c.pipeline.joinedBytes+len(reply), keyspace.MaxMessage)
		c.pipeline.collect(reply)
	default:
		c.relay(c.await(g))
	}
}

// await returns the reply for a gap. If the owner stopped before the gap's command, await sends the rest again.
func (c *conn) await(g *gap) []byte {
	call := g.call
	if call.lacksReply() {
		c.resend(call, call.units[g.from:], optionLongReply, c.server.longReplies)
	}
	if call.lacksReply() {
		c.runLong(g)
	}
	if call.Err != nil {
		return errorReply(errEngine(call.Err))
	}
	n := resp.ReplyLen(call.unread)
	if n <= 0 {
		return errorReply("ERR the owner of the key sent a malformed reply")
	}
	reply := call.unread[:n]
	call.unread = call.unread[n:]
	if len(call.unread) == 0 && cap(call.Reply) > keptForCall {
		c.pipeline.replyBytes -= len(call.Reply) // or a pipeline of long replies would keep them all
		call.Reply, call.unread = nil, nil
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

// gather calls send, which forwards commands. Their replies go to collect, and not to the client.
func (c *conn) gather(send func(), collect func(reply []byte)) {
	c.drain()
	c.pipeline.collect = collect
	send()
	c.drain()
	c.pipeline.collect = nil
}

func errorReply(text string) []byte {
	var w resp.Writer
	w.Error(text)
	return w.Buf
}

func isError(reply []byte) bool { return reply[0] == '-' }
