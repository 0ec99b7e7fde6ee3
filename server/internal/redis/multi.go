package redis

import (
	"bytes"

	"github.com/jatah-io/jatah/server/internal/redis/internal/command"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

// transaction is the state between MULTI and EXEC.
type transaction struct {
	open     bool
	queue    []byte // the commands, encoded for the owner
	count    int
	rejected bool // a command could not be queued
	mixed    bool // a command needs this node, and not only the owner
}

func (t *transaction) end() { *t = transaction{queue: reuse(t.queue, keptBuffer)} }

// size estimates the bytes of the queue, and of the copy that EXEC makes.
func (t *transaction) size() int { return cap(t.queue) + len(t.queue) }

func (c *conn) multiCommand([][]byte) {
	if c.multi.open {
		c.fail("ERR MULTI calls can not be nested")
		return
	}
	c.multi.open = true
	c.ok(nil)
}

func (c *conn) discard([][]byte) {
	if !c.multi.open {
		c.fail("ERR DISCARD without MULTI")
		return
	}
	c.multi.end()
	c.ok(nil)
}

// reject answers a command that cannot run. An open transaction then fails as a whole.
func (c *conn) reject(text string) {
	c.multi.rejected = c.multi.open
	c.fail(text)
}

func (c *conn) enqueue(cmd *spec, args [][]byte) {
	t := &c.multi
	t.mixed = t.mixed || cmd.atOwner == nil || cmd.flags&selects != 0
	t.count++
	t.queue = c.encode(t.queue, cmd, args)
	if transactionHeader+len(t.queue) > maxUnits {
		t.queue = nil
		c.reject(errLargeRequest)
		return
	}
	c.out.Status("QUEUED")
}

func (c *conn) exec([][]byte) {
	t := &c.multi
	switch {
	case !t.open:
		c.fail("ERR EXEC without MULTI")
	case t.rejected:
		c.fail("EXECABORT Transaction discarded because of previous errors.")
	case t.mixed || t.count == 0:
		c.execMixed()
	default:
		c.forward(appendTransaction(c.pipeline.scratch, t.count, t.queue))
	}
	c.multi.end()
}

// execMixed runs a transaction that has commands such as PING, which this node answers, or SELECT.
// The other commands still run together at the owner, when the first of them has its turn.
func (c *conn) execMixed() {
	c.out.Array(c.multi.count)
	var replies []byte // from the owner, for commands that have not had their turn yet
	for rest := c.multi.queue; len(rest) > 0 && !c.closing; {
		args, n, _ := resp.Parse(rest, nil)
		if cmd := lookup(args[0]); cmd.atOwner == nil {
			cmd.atEntry(c, args)
		} else {
			if len(replies) == 0 {
				replies = c.execAtOwner(rest)
			}
			size := resp.ReplyLen(replies)
			c.relay(replies[:size])
			if cmd.flags&selects != 0 && !isError(replies) {
				db, _ := command.Database(args[1])
				c.setDatabase(db)
			}
			replies = replies[size:]
		}
		rest = rest[n:]
		c.flushIfLong()
	}
}

// execAtOwner runs the owner's commands of a queue as one transaction, and returns their replies.
func (c *conn) execAtOwner(queue []byte) (replies []byte) {
	var commands []byte
	count := 0
	for len(queue) > 0 {
		args, n, _ := resp.Parse(queue, nil)
		cmd := lookup(args[0])
		if cmd.atOwner != nil {
			commands = append(commands, queue[:n]...)
			count++
		}
		queue = queue[n:]
	}
	reply := c.ask(appendTransaction(nil, count, commands))
	if isError(reply) {
		return bytes.Repeat(reply, count)
	}
	_, replies, _ = bytes.Cut(reply, []byte("\n")) // without the header of the array
	return replies
}
