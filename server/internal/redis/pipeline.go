package redis

import (
	"bytes"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/hybrid/kv"
	"github.com/jatah-io/jatah/internal/connections"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

const (
	// maxGaps is how many replies one connection waits for at once.
	maxGaps = 128
	// maxLongReplies is how many long replies a node requests at once. A reply counts only when it has arrived.
	maxLongReplies = 4
	// keptForCall is the largest buffer that an idle call keeps, in bytes.
	keptForCall = 2 << 10
	// gapBytes estimates a gap. requestWeight counts the copies of a request on its way to the owner.
	gapBytes      = 512
	requestWeight = 4
)

// pipeline holds the commands that were read together and need an owner.
//
// Other replies go straight to conn.out. A command that needs an owner leaves a gap there, and drain fills the gaps.
type pipeline struct {
	gaps []gap
	call *ownerCall // nil without gaps

	requestBytes int // in the request of the call
	replyBytes   int // in the reply of the call
	scriptBytes  int // in the scripts of gaps
	askedBytes   int // in the replies that the current command has got from ask

	scratch []byte // for encoding one command
	between []byte // the replies between the gaps, during drain
}

// gap is the place of a reply that is not known yet.
type gap struct {
	at     int    // in conn.out
	from   int    // where the command starts in ownerCall.units
	script string // the source, if the command is an EVAL
}

// ownerCall brings the commands of a pipeline to the owner.
type ownerCall struct {
	kv.Call
	units  []byte // all commands and transactions; see program
	unread []byte // the rest of Reply
}

// reset empties a call for its next use.
func (call *ownerCall) reset() {
	call.units = reuse(call.units, keptForCall)
	call.Request = reuse(call.Request, keptForCall)
	call.Reply = reuse(call.Reply, keptForCall)
	call.unread = nil
}

// lacksReply says that the owner has stopped before the next unit.
func (call *ownerCall) lacksReply() bool { return call.Err == nil && len(call.unread) == 0 }

// size estimates the bytes that the pipeline holds.
func (p *pipeline) size() int {
	calls := gapBytes*len(p.gaps) + requestWeight*p.requestBytes + p.scriptBytes + p.replyBytes
	return calls + p.askedBytes + cap(p.scratch) + cap(p.between)
}

// route sends a command to the owner.
func (c *conn) route(args [][]byte) { c.forward(resp.AppendCommand(c.pipeline.scratch, args...)) }

func (c *conn) encode(request []byte, cmd *spec, args [][]byte) []byte {
	if cmd.encode != nil {
		return cmd.encode(c.server, request, args)
	}
	return resp.AppendCommand(request, args...)
}

// forward adds a command or a transaction to the call. The memory of encoded becomes pipeline.scratch.
func (c *conn) forward(encoded []byte) {
	p := &c.pipeline
	p.scratch = reuse(encoded, keptBuffer)
	if len(encoded) > maxUnits {
		c.fail(errLargeRequest)
		return
	}
	full := len(p.gaps) == maxGaps || p.requestBytes+len(encoded) > maxUnits
	if full {
		c.drain()
	}
	if p.call == nil {
		p.call = c.server.idleCalls.Get().(*ownerCall)
	}
	p.gaps = append(p.gaps, gap{at: len(c.out.Buf), from: len(p.call.units)})
	p.call.units = append(p.call.units, encoded...)
	p.requestBytes += len(encoded)
}

// send sends units of the call to the owner, unless the connection is evicted, and waits for the reply.
func (c *conn) send(units []byte, options byte) {
	call := c.pipeline.call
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
	c.server.values.Start(&call.Call)
	call.Wait()
	if cap(call.Reply) > len(call.Reply)+keptForCall { // a command that was undone has left its long reply there
		call.Reply = append([]byte(nil), call.Reply...)
	}
	call.unread = call.Reply
	c.pipeline.replyBytes += len(call.Reply)
	c.countMemory()
}

// resend sends units of the call once it has acquired turns, and waits for the reply.
func (c *conn) resend(units []byte, options byte, turns semaphore) {
	call := c.pipeline.call
	var stopping <-chan struct{}
	if options&optionLongRun != 0 { // a stop does not wait for a queue of long runs
		stopping = c.server.stopping.Done()
	}
	select {
	case <-stopping:
		call.Err = hybrid.ErrUnavailable
	case turns <- struct{}{}:
		c.send(units, options)
		<-turns
	case <-c.socket.Evicted():
		call.Err = connections.ErrEvicted
	}
}

// drain sends the call, and then fills the gaps in their order.
func (c *conn) drain() {
	p := &c.pipeline
	if len(p.gaps) == 0 {
		return
	}
	c.send(p.call.units, 0)
	c.fillGaps()
	c.endCall()
}

// endCall empties the pipeline.
func (c *conn) endCall() {
	p := &c.pipeline
	p.call.reset()
	c.server.idleCalls.Put(p.call)
	clear(p.gaps)
	p.gaps = p.gaps[:0]
	p.call = nil
	p.between = reuse(p.between, keptBuffer)
	p.requestBytes = 0
	p.replyBytes = 0
	p.scriptBytes = 0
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
		c.relay(c.await(g))
		if len(c.out.Buf) > keptBuffer/2 {
			c.flush()
		}
	}
	c.out.Buf = append(c.out.Buf, p.between[copied:]...)
}

// await returns the reply for a gap. If the owner stopped before the gap's command, await sends the rest again.
func (c *conn) await(g *gap) []byte {
	call := c.pipeline.call
	if call.lacksReply() {
		c.resend(call.units[g.from:], optionLongReply, c.server.longReplies)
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

// ask runs a command or a transaction in a call of its own, and returns the reply instead of relaying it.
func (c *conn) ask(encoded []byte) (reply []byte) {
	if len(encoded) > maxUnits {
		return errorReply(errLargeRequest)
	}
	p := &c.pipeline
	c.drain()
	c.forward(encoded)
	c.send(p.call.units, 0)
	reply = bytes.Clone(c.await(&p.gaps[0]))
	c.endCall()
	p.askedBytes += len(reply)
	return reply
}

func errorReply(text string) []byte {
	var w resp.Writer
	w.Error(text)
	return w.Buf
}

func isError(reply []byte) bool { return reply[0] == '-' }
