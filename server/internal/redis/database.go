package redis

import (
	"bytes"
	"strconv"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/hybrid/kv"
	"github.com/jatah-io/jatah/server/internal/redis/internal/command"
	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

// The commands here concern all keys of a database. An owner runs them on one group of keys: see kv.Values.Groups.
// The client's node queries each group, and merges the replies.

func (cmd *spec) flushes() bool { return cmd.flags&onAllKeys != 0 && cmd.flags&writes != 0 }

// allKeysError returns the text of an error if such a command may not run here and now.
func (c *conn) allKeysError(cmd *spec) string {
	switch {
	case cmd.flags&onAllKeys == 0:
		return ""
	case cmd.flushes() && c.server.cfg.NoFlush:
		return command.ErrNoFlush
	case c.multi.open && c.server.spread:
		return command.ErrSpread
	}
	return ""
}

// sendToGroups sends a command to all groups, and adds up the replies.
func (c *conn) sendToGroups(args [][]byte) (all joined) {
	forwardEach := func() {
		for _, slot := range c.server.groups {
			if all.failure != nil {
				return
			}
			c.forward(slot, resp.AppendCommand(c.pipeline.scratch, args...))
		}
	}
	c.gather(forwardEach, all.add)
	return all
}

func (c *conn) dbsize(args [][]byte) {
	if all := c.sendToGroups(args); all.failure != nil {
		c.relay(all.failure)
	} else {
		c.out.Int(all.sum)
	}
}

// flushCommand runs FLUSHDB and FLUSHALL.
func (c *conn) flushCommand(args [][]byte) {
	all := c.sendToGroups(args)
	switch {
	case all.failure == nil:
		c.ok(nil)
	case c.server.spread && !bytes.HasPrefix(all.failure, []byte("-ERR")):
		c.fail(errEngine(hybrid.ErrUnreachable)) // other groups may be empty, so TRYAGAIN would promise too much
	default:
		c.relay(all.failure)
	}
}

// walk is a scan through the groups. With several groups, the upper bits of the cursor name one of them.
type walk struct {
	c       *conn
	groups  []int
	cursor  uint64
	options [][]byte // of SCAN

	keys    resp.Writer // that were found, as the elements of an array
	count   int
	failure []byte // an error reply
}

// step sends one SCAN. It returns false at the end of the scan, and after a failure.
func (w *walk) step() (more bool) {
	var group uint64
	if len(w.groups) > 1 {
		group = min(w.cursor>>kv.CursorBits, uint64(len(w.groups)-1))
	}
	start := group << kv.CursorBits
	args := append([][]byte{[]byte("scan"), strconv.AppendUint(nil, w.cursor-start, 10)}, w.options...)
	send := func() { w.c.forward(w.groups[group], resp.AppendCommand(w.c.pipeline.scratch, args...)) }
	var next uint64
	w.failure = errorReply(errLargeRequest) // unless a reply comes
	w.c.gather(send, func(reply []byte) { next = w.add(reply) })
	switch {
	case next != 0:
		w.cursor = start + next
	case int(group)+1 < len(w.groups):
		w.cursor = start + 1<<kv.CursorBits
	default:
		w.cursor = 0
	}
	return w.cursor != 0 && w.failure == nil
}

// add takes in the reply to a SCAN, and returns its cursor.
func (w *walk) add(reply []byte) (next uint64) {
	parsed, _, _ := resp.ParseReply(reply)
	if len(parsed.Items) != 2 {
		w.failure = bytes.Clone(reply)
		return 0
	}
	w.failure = nil
	for _, key := range parsed.Items[1].Items {
		w.keys.Bulk(key.Text)
		w.count++
	}
	w.c.pipeline.joinedBytes = len(w.keys.Buf)
	next, _ = strconv.ParseUint(view(parsed.Items[0].Text), 10, 64)
	return next
}

func (w *walk) replyKeys() {
	w.c.out.Array(w.count)
	w.c.out.Buf = append(w.c.out.Buf, w.keys.Buf...)
}

// scan goes on to the next group while it has few keys. So a small database takes one call, as in Redis.
func (c *conn) scan(args [][]byte) {
	const fewKeys, fewBytes = 100, 64 << 10
	cursor, err := strconv.ParseUint(view(args[1]), 10, 64)
	if err != nil {
		c.fail(command.ErrCursor)
		return
	}
	w := walk{c: c, groups: c.server.groups, cursor: cursor, options: args[2:]}
	for w.step() {
		beginsGroup := len(w.groups) > 1 && w.cursor%(1<<kv.CursorBits) == 0
		if !beginsGroup || w.count >= fewKeys || len(w.keys.Buf) >= fewBytes {
			break
		}
	}
	if w.failure != nil {
		c.relay(w.failure)
		return
	}
	c.out.Array(2)
	c.out.String(strconv.FormatUint(w.cursor, 10))
	w.replyKeys()
}

// listKeys runs KEYS as a row of SCANs, so that other commands run between them.
func (c *conn) listKeys(args [][]byte) {
	options := [][]byte{[]byte("match"), args[1], []byte("count"), strconv.AppendInt(nil, command.MaxScanCount, 10)}
	w := walk{c: c, groups: c.server.groups, options: options}
	for more := true; more && len(w.keys.Buf) <= keyspace.MaxMessage; {
		more = w.step()
	}
	switch {
	case w.failure != nil:
		c.relay(w.failure)
	case len(w.keys.Buf) > keyspace.MaxMessage:
		c.fail(command.ErrManyKeys)
	default:
		w.replyKeys()
	}
}
