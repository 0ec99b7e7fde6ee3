// Package command has the data commands of the Redis port: counters, expiries, hashes, lists and sorted sets.
//
// Replies and error texts are those of Redis 8.8. A command does no I/O, and reads no clock but that of its
// transaction. Everything here is safe for concurrent use.
package command

import (
	"fmt"
	"slices"

	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

// Command is a data command. The args of its methods begin with the command's name.
type Command struct {
	// Name is in lower case.
	Name string
	// Arity is the number of arguments, the name included. -n means at least n.
	Arity int
	// The keys are every Step-th argument from FirstKey to LastKey. LastKey -1 is the last argument.
	// All three are 0 if the command has no key.
	FirstKey, LastKey, Step int
	// Writes says that the command may change a key.
	Writes bool

	run func(*call)
}

var all = []*Command{
	reads("get", 2, get),
	reads("mget", -2, mget).keysUpTo(-1, 1),
	writes("getdel", 2, getdel),
	writes("getex", -2, getex),
	writes("getset", 3, getset),
	writes("set", -3, set),
	writes("setex", 4, setex(seconds)),
	writes("psetex", 4, setex(millis)),
	writes("setnx", 3, setnx),
	writes("mset", -3, mset).keysUpTo(-1, 2),

	writes("incr", 2, func(c *call) { c.incrBy(1) }),
	writes("decr", 2, func(c *call) { c.incrBy(-1) }),
	writes("incrby", 3, func(c *call) { c.incrBy(c.nextInt()) }),
	writes("decrby", 3, decrby),
	writes("incrbyfloat", 3, incrbyfloat),
	writes("increx", -2, increx),
	writes("cl.throttle", -5, throttle),

	writes("del", -2, del).keysUpTo(-1, 1),
	writes("unlink", -2, del).keysUpTo(-1, 1),
	writes("rename", 3, rename).keysUpTo(2, 1),
	writes("renamenx", 3, renamenx).keysUpTo(2, 1),
	reads("exists", -2, exists).keysUpTo(-1, 1),
	reads("type", 2, typeOf),
	writes("expire", -3, expire(seconds)),
	writes("pexpire", -3, expire(millis)),
	writes("expireat", -3, expire(unixSeconds)),
	writes("pexpireat", -3, expire(unixMillis)),
	writes("persist", 2, persist),
	reads("ttl", 2, ttl(seconds)),
	reads("pttl", 2, ttl(millis)),
	reads("expiretime", 2, ttl(unixSeconds)),
	reads("pexpiretime", 2, ttl(unixMillis)),
	{Name: "time", Arity: 1, run: timeCommand},
	{Name: "select", Arity: 2, run: selectDatabase},

	{Name: "flushdb", Arity: -1, Writes: true, run: flushdb},
	{Name: "flushall", Arity: -1, Writes: true, run: flushall},
	{Name: "dbsize", Arity: 1, run: dbsize},
	{Name: "scan", Arity: -2, run: scan},
	{Name: "keys", Arity: 2, run: listKeys},

	reads("hget", 3, hget),
	reads("hmget", -3, hmget),
	reads("hgetall", 2, hgetall),
	reads("hkeys", 2, hkeys),
	reads("hvals", 2, hvals),
	reads("hexists", 3, hexists),
	reads("hlen", 2, hlen),
	writes("hset", -4, hset),
	writes("hmset", -4, hmset),
	writes("hsetnx", 4, hsetnx),
	writes("hincrby", 4, hincrby),
	writes("hincrbyfloat", 4, hincrbyfloat),
	writes("hdel", -3, hdel),

	reads("lindex", 3, lindex),
	reads("lrange", 4, lrange),
	reads("llen", 2, length(list)),
	writes("lpush", -3, push(fromStart)),
	writes("rpush", -3, push(fromEnd)),
	writes("lpop", -2, pop(fromStart)),
	writes("rpop", -2, pop(fromEnd)),
	writes("lset", 4, lset),
	writes("lrem", 4, lrem),
	writes("ltrim", 4, ltrim),

	reads("zcard", 2, length(sortedSet)),
	reads("zcount", 4, zcount),
	reads("zscore", 3, zscore),
	reads("zrank", -3, zrank(fromStart)),
	reads("zrevrank", -3, zrank(fromEnd)),
	reads("zrange", -4, zrange(byRank, fromStart)),
	reads("zrevrange", -4, zrange(byRank, fromEnd)),
	reads("zrangebyscore", -4, zrange(byScore, fromStart)),
	reads("zrevrangebyscore", -4, zrange(byScore, fromEnd)),
	writes("zadd", -4, zadd),
	writes("zincrby", 4, zadd),
	writes("zpopmin", -2, zpop(fromStart)),
	writes("zpopmax", -2, zpop(fromEnd)),
	writes("zrem", -3, zrem),
	writes("zremrangebyrank", 4, zremrange(byRank)),
	writes("zremrangebyscore", 4, zremrange(byScore)),
}

func reads(name string, arity int, run func(*call)) *Command {
	return &Command{Name: name, Arity: arity, FirstKey: 1, LastKey: 1, Step: 1, run: run}
}

func writes(name string, arity int, run func(*call)) *Command {
	cmd := reads(name, arity, run)
	cmd.Writes = true
	return cmd
}

func (cmd *Command) keysUpTo(last, step int) *Command {
	cmd.LastKey, cmd.Step = last, step
	return cmd
}

var named = func() map[string]*Command {
	m := make(map[string]*Command)
	for _, cmd := range all {
		m[cmd.Name] = cmd
	}
	return m
}()

// Lookup finds a command by its name in any case. It returns nil for an unknown name.
func Lookup(name []byte) *Command {
	var small [32]byte
	if len(name) > len(small) {
		return nil
	}
	for i, b := range name {
		small[i] = lower(b)
	}
	return named[string(small[:len(name)])]
}

// All returns every command. The caller must not change the commands.
func All() []*Command { return slices.Clone(all) }

// HasArity says whether the number of args agrees with an arity such as Command.Arity.
func HasArity(args [][]byte, arity int) bool {
	if arity < 0 {
		return len(args) >= -arity
	}
	return len(args) == arity
}

// Check returns an error reply if the number of arguments is wrong or a key is too long. Otherwise it returns "".
func (cmd *Command) Check(args [][]byte) (errorText string) {
	if !HasArity(args, cmd.Arity) {
		return errArity(cmd.Name)
	}
	for _, key := range cmd.Keys(args) {
		if len(key) > keyspace.MaxKey {
			return fmt.Sprintf("ERR the key is longer than %d bytes: use a hash of it", keyspace.MaxKey)
		}
	}
	return ""
}

// Keys returns the keys among args, which have passed Check. The result may share the memory of args.
func (cmd *Command) Keys(args [][]byte) (keys [][]byte) {
	end := cmd.LastKey + 1
	if cmd.LastKey < 0 {
		end = len(args)
	}
	switch cmd.Step {
	case 0:
		return nil
	case 1:
		return args[cmd.FirstKey:end:end]
	}
	for i := cmd.FirstKey; i < end; i += cmd.Step {
		keys = append(keys, args[i])
	}
	return keys
}

// Run carries out a command that has passed Check. It writes one reply of at most keyspace.MaxMessage bytes.
// If the reply is an error, nothing has changed.
func (cmd *Command) Run(tx keyspace.Tx, args [][]byte, w *resp.Writer) {
	c := calls.Get().(*call)
	c.tx = tx
	c.attempt(cmd, args, w, cmd.run)
	if c.err == errTorn {
		c.attempt(cmd, args, w, (*call).repair)
		if !c.failed() {
			c.attempt(cmd, args, w, cmd.run)
		}
	}
	if c.failed() {
		w.Error(c.err)
	} else {
		w.Buf = c.w.Buf
	}
	c.paged.release()
	calls.Put(c)
}

// attempt calls run with the arguments of a command. It undoes the changes if run fails.
func (c *call) attempt(cmd *Command, args [][]byte, w *resp.Writer, run func(*call)) {
	c.arguments = arguments{command: cmd.Name, rest: args[1:]}
	c.w = *w
	c.replyStart = len(w.Buf)
	c.entries = c.entries[:0]
	if cmd.LastKey > 0 {
		c.key = view(c.next())
	}
	savepoint := c.tx.Savepoint()
	run(c)
	c.checkReplySize()
	if c.failed() {
		c.tx.Rollback(savepoint)
	}
}
