package redis

import (
	"bytes"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/ring"
	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

// split runs MGET, DEL, UNLINK or EXISTS once for each key, and joins the replies. The whole is not atomic.
func (c *conn) split(cmd *spec, args [][]byte) {
	var all joined
	keys := args[1:]
	forwardEach := func() {
		for _, key := range keys {
			if all.failure != nil {
				return
			}
			c.forward(ring.Slot(view(key)), resp.AppendCommand(c.pipeline.scratch, args[0], key))
		}
	}
	c.gather(forwardEach, all.add)
	switch {
	case all.failure != nil && cmd.flags&writes != 0: // other keys may be gone, so TRYAGAIN would promise too much
		c.fail(errEngine(hybrid.ErrUnreachable))
	case all.failure != nil:
		c.relay(all.failure)
	case all.values != nil:
		c.out.Array(len(keys))
		c.relay(all.values)
	default:
		c.out.Int(all.sum)
	}
}

// joined adds up the replies for single keys.
type joined struct {
	values  []byte // the elements of arrays
	sum     int64  // of integers
	failure []byte // an error reply
}

func (j *joined) add(reply []byte) {
	switch {
	case isError(reply):
		j.failure = bytes.Clone(reply)
	case len(j.values)+len(reply) > keyspace.MaxMessage:
		j.failure = errorReply(errLargeReply)
	case reply[0] == '*':
		j.values = append(j.values, elements(reply)...)
	default:
		n, _ := resp.ParseInt(bytes.TrimSpace(reply[1:]))
		j.sum += n
	}
}

// elements returns an array reply without its header.
func elements(array []byte) []byte { return array[bytes.IndexByte(array, '\n')+1:] }
