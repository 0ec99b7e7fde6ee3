package redis

import (
	"bytes"
	"strconv"

	"github.com/jatah-io/jatah/server/internal/redis/internal/command"
	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

// routeAlone sends a command on a whole database in a call of its own. Such a command is slow, and a flush that is in
// doubt would fail all commands of its call.
func (c *conn) routeAlone(args [][]byte) {
	c.relay(c.ask(resp.AppendCommand(nil, args...)))
}

// listKeys runs KEYS as a series of SCANs, so that other commands run between them.
func (c *conn) listKeys(args [][]byte) {
	var keys resp.Writer // the elements of the reply
	found := 0
	cursor, count := []byte("0"), strconv.AppendInt(nil, command.MaxScanCount, 10)
	for more := true; more; more = view(cursor) != "0" {
		reply := c.ask(resp.AppendCommand(nil, []byte("scan"), cursor, []byte("match"), args[1], []byte("count"), count))
		page, _, _ := resp.ParseReply(reply)
		if len(page.Items) != 2 { // an error
			c.relay(reply)
			return
		}
		for _, key := range page.Items[1].Items {
			keys.Bulk(key.Text)
			found++
		}
		if len(keys.Buf) > keyspace.MaxMessage {
			c.fail(command.ErrManyKeys)
			return
		}
		c.pipeline.askedBytes = len(keys.Buf)
		cursor = bytes.Clone(page.Items[0].Text)
	}
	c.out.Array(found)
	c.out.Buf = append(c.out.Buf, keys.Buf...)
}
