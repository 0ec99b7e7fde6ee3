package command

import (
	"fmt"
	"sync"
	"unsafe"

	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

// The kinds of values beside keyspace.String. Nodes exchange these numbers, so they must not change.
const (
	hash      = 1
	list      = 2
	sortedSet = 3
)

func kindOf(v keyspace.Value) byte { return v.Kind &^ keyspace.HasParts }

const (
	errDamaged   = "ERR the stored value is damaged: delete the key"
	errSyntax    = "ERR syntax error"
	errInteger   = "ERR value is not an integer or out of range"
	errFloat     = "ERR value is not a valid float"
	errNoKey     = "ERR no such key"
	errWrongType = "WRONGTYPE Operation against a key holding the wrong kind of value"
)

// ErrMemory is the reply when the port is full.
const ErrMemory = "OOM command not allowed when used memory > 'max_memory': " +
	"the Redis port has used its share of max_memory, or of 2GiB if that is not set; raise it, or let keys expire sooner"

var (
	errValueSize = fmt.Sprintf("ERR the value would be larger than %d bytes: trim it, or spread it over several keys",
		keyspace.MaxValue)
	errReplySize = fmt.Sprintf("ERR the reply would be larger than %d bytes: ask for fewer values at once",
		keyspace.MaxMessage)
)

func errArity(command string) string {
	return "ERR wrong number of arguments for '" + command + "' command"
}

// call is one run of a command.
//
// A call keeps its first error. The command may go on after an error: from then on it finds no key and stores
// nothing, and Run replaces its reply. So the order of a command's steps decides which of two errors is reported.
type call struct {
	arguments
	key        string // the first argument, unless the command takes any number of keys
	tx         keyspace.Tx
	w          resp.Writer
	replyStart int // in w.Buf

	// Later calls use the memory of these fields again.
	scratch    []byte
	entries    []entry // see newEntries
	collection collection
	paged      paged
}

var calls = sync.Pool{New: func() any { return new(call) }}

// view returns b as a string without a copy. A transaction copies the keys that it keeps.
func view(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// now is Unix time in ms.
func (c *call) now() int64 { return c.tx.Now() / 1e6 }

// getAny returns the key's value, whatever its kind.
func (c *call) getAny() (v keyspace.Value, found bool) {
	if c.failed() {
		return v, false
	}
	return c.tx.Get(c.key)
}

// get returns the key's value, which must be of the given kind. A missing key gives an empty value of that kind.
func (c *call) get(kind byte) (v keyspace.Value, found bool) {
	v, found = c.getAny()
	c.failIf(found && kindOf(v) != kind, errWrongType)
	if !found || c.failed() {
		return keyspace.Value{Kind: kind}, false
	}
	return v, true
}

func (c *call) set(v keyspace.Value) {
	if c.failIf(len(v.Data) > keyspace.MaxValue, errValueSize) {
		return
	}
	stored := c.tx.Set(c.key, v)
	c.failIf(!stored, ErrMemory)
}

// setPart stores a part of the key's value. Without data the part is deleted.
func (c *call) setPart(part keyspace.Part, data []byte) {
	if c.failIf(len(data) > keyspace.MaxValue, errValueSize) {
		return
	}
	stored := c.tx.SetPart(c.key, part, data)
	c.failIf(!stored, ErrMemory)
}

// setUntil stores v with a new expiry in Unix ms. If that time has come, the key is deleted.
func (c *call) setUntil(v keyspace.Value, expires int64) {
	if expires <= c.now() {
		c.delete()
		return
	}
	v.Expires = expires
	c.set(v)
}

func (c *call) delete() {
	if !c.failed() {
		c.tx.Delete(c.key)
	}
}

func (c *call) checkReplySize() {
	c.failIf(len(c.w.Buf)-c.replyStart > keyspace.MaxMessage, errReplySize)
}

// replyFound writes a string, or null. It stops a reply that grows too large, as when one value is named many times.
func (c *call) replyFound(text []byte, found bool) {
	if !found || c.failed() {
		c.w.Null()
		return
	}
	c.w.Bulk(text)
	c.checkReplySize()
}

func (c *call) replyCount(n int) { c.w.Int(int64(n)) }

// replyFlag writes 1 or 0, in RESP3 too.
func (c *call) replyFlag(flag bool) {
	if flag {
		c.w.Int(1)
	} else {
		c.w.Int(0)
	}
}
