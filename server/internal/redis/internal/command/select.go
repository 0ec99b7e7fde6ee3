package command

import (
	"math"

	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

// Database reads the argument of SELECT.
func Database(arg []byte) (db int, errorText string) {
	n, ok := resp.ParseInt(arg)
	switch {
	case !ok:
		return 0, errInteger
	case n < math.MinInt32 || n > math.MaxInt32:
		return 0, "ERR value is out of range, value must between -2147483648 and 2147483647"
	case n < 0 || n >= keyspace.Databases:
		return 0, "ERR DB index is out of range"
	}
	return int(n), ""
}

// selectDatabase is SELECT in a transaction or a script.
func selectDatabase(c *call) {
	db, text := Database(c.next())
	if c.failIf(text != "", text) {
		return
	}
	c.tx.Select(db)
	c.w.Status("OK")
}
