package redis

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
)

// grammar makes the commands. A word that names a rule stands for one of the rule's choices, which | separates.
// word? is left out half of the time, and word* is repeated up to three times. See generator.word for other words.
var grammar = map[string]string{
	"string": `GET key | MGET key key* | GETDEL key | GETEX key getexOption* | GETSET key value | SET key integer |
		SET key value setOption* | SETEX key s value | PSETEX key ms value | SETNX key value | MSET pair pair* |
		INCR key | DECR key | INCRBY key integer | DECRBY key integer | INCRBYFLOAT key float`,
	"pair":        `key value`,
	"expiry":      `EX s | PX ms | EXAT unixS | PXAT unixMs`,
	"setOption":   `expiry | expiry | NX | XX | GET | KEEPTTL`,
	"getexOption": `expiry | expiry | PERSIST | NX`,

	"increx": `INCREX key byInt? UBOUND integer expiry ENX | INCREX key increxOption* increxOption* |
		INCREX key byInt? intBound? intBound? SATURATE? expiry? | INCREX key increxOption |
		INCREX key floatBound? BYFLOAT float floatBound? SATURATE? increxOption?`,
	"increxOption": `byInt | BYFLOAT float | intBound | floatBound | SATURATE | expiry | expiry ENX | ENX | PERSIST`,
	"byInt":        `BYINT integer`,
	"intBound":     `LBOUND integer | UBOUND integer`,
	"floatBound":   `LBOUND float | UBOUND float`,

	"any": `DEL key key? | UNLINK key | EXISTS key key* | TYPE key | RENAME key key | RENAMENX key key | PERSIST key |
		EXPIRE key s when? | PEXPIRE key ms when* | EXPIREAT key unixS when* | PEXPIREAT key unixMs when? |
		TTL key | PTTL key | EXPIRETIME key | PEXPIRETIME key`,
	"select":   `SELECT database | SELECT database | SELECT database | SELECT integer`,
	"database": `0 | 1 | 15`,
	"when":     `NX | XX | GT | LT`,

	"hash": `HGET key name | HMGET key name name* | HGETALL key | HKEYS key | HVALS key | HEXISTS key name |
		HLEN key | HSET key field field* | HMSET key field field* | HSETNX key field | HDEL key name name* |
		HINCRBY key name integer | HINCRBYFLOAT key name float`,
	"field": `name value`,

	"list": `LPUSH key name name* name* | RPUSH key name name* name* | LPOP key integer? | RPOP key integer? |
		LINDEX key integer | LRANGE key ranks | LLEN key | LSET key index name | LREM key integer name |
		LTRIM key ranks`,
	"ranks": `integer integer | 0 integer | integer -1`,
	"index": `small | small | malformed`, // Redis cuts the position of LSET to 32 bits. Jatah rejects a large one.

	"zset": `ZADD key member member* member* | ZADD key member* | ZADD key zaddOption* member member? |
		ZADD key zaddOption? INCR member | ZINCRBY key member | ZCARD key | ZCOUNT key end end | ZSCORE key name |
		rank | rank | ZPOPMIN key integer? | ZPOPMAX key integer? |
		ZRANGE key ranks rangeOption* | ZRANGE key end end BYSCORE rangeOption* | ZREVRANGE key ranks rangeOption? |
		ZRANGEBYSCORE key end end rangeOption* | ZREVRANGEBYSCORE key end end rangeOption* | ZREM key name name? |
		ZREMRANGEBYRANK key ranks | ZREMRANGEBYSCORE key end end |
		ZADD lexKey 0 name 0 name | ZRANGE lexKey lexEnd lexEnd BYLEX rangeOption*`,
	"rank":        `ZRANK key name WITHSCORE? | ZREVRANK key name WITHSCORE?`,
	"member":      `float name`,
	"zaddOption":  `when | when | CH | INCR`,
	"rangeOption": `WITHSCORES | WITHSCORES | LIMIT integer integer | LIMIT 1 small | REV`,
	"end":         `float | float | small | -inf | +inf | (1 | (2 | (0.1 | (-inf | (inf | (`,
	"lexEnd":      `- | + | - | + | [a | (a | [c | (d | [ | b | ""`,

	"name":    `a | b | c | d | e | 1 | "" | "\r\n\xff"`,
	"value":   `integer | integer | float | name`,
	"small":   `0 | 1 | 1 | 2 | 3 | 5 | 10 | -1 | -2 | -7`,
	"integer": `small | small | small | small | small | small | small | small | extreme | malformed`,
	"extreme": `9223372036854775807 | 9223372036854775806 | -9223372036854775808 | -9223372036854775807 | 4294967296`,
	"float":   `small | small | small | integer | fraction | fraction | fraction | oddFloat`,
	"fraction": `0.1 | 0.2 | -0.3 | 1.5 | .5 | 2. | 1E3 | 1e-7 | -1e-18 | 0.000125 | 1700000000.123456 |
		1700000000123456789 | 1e21`,
	"oddFloat": `inf | -inf | +Infinity | nan | 1e308 | 1e400 | 1e-400 | 1e4932 | -1e4932 | 1e5000 | 1e-5000 |
		0x10 | 0x1.8p1 | 1e | . | -0.0`,
	"malformed": `x | "" | 1.5 | +1 | 01 | -0 | "\x201" | "1\x20" | 1_0 | 9223372036854775808`,
	"badTime":   `0 | -1 | x | 1.5 | 9223372036854775807 | -9223372036854775808`,
}

// oldGrammar replaces rules for a Redis without INCREX. Such a Redis also reads and prints some numbers differently.
var oldGrammar = map[string]string{
	"increx":  `string`,
	"rank":    `ZCARD key`,
	"member":  `small name | 1.5 name | inf name | x name`,
	"extreme": `9223372036854775807 | -9223372036854775807`,
}

// generator makes the requests of one episode.
type generator struct {
	*rand.Rand
	long  bool // see longGrammar
	seed  uint64
	old   bool
	start time.Time
	hours []int // see someTime

	tag    string // of the keys of the present request
	family string // of the present command
}

var families = []string{"string", "increx", "any", "hash", "list", "zset", "zset"}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *generator) expand(words string) (args []string) {
	for word := range strings.FieldsSeq(words) {
		times := 1
		switch word[len(word)-1] {
		case '?':
			times = g.IntN(2)
		case '*':
			times = g.IntN(4)
		}
		for word = strings.TrimRight(word, "?*"); times > 0; times-- {
			rule, found := oldGrammar[word]
			if !found || !g.old {
				rule, found = grammar[word]
			}
			if longRule, ok := longGrammar[word]; ok && g.long {
				rule, found = longRule, true
			}
			if found {
				args = append(args, g.expand(pick(g, strings.Split(rule, "|")...))...)
			} else {
				args = append(args, g.word(word))
			}
		}
	}
	return args
}

func (g *generator) word(word string) string {
	if word == "key" {
		g.useTag(g.IntN(2))
	}
	switch word {
	case "key": // Most commands go to a key of their own type, so that collections grow.
		if g.family == "any" || g.IntN(8) == 0 {
			return g.tag + pick(g, families...)
		}
		return g.tag + g.family
	case "lexKey": // BYLEX is defined only where all scores are equal.
		return g.tag + "lex"
	case "longName": // about eight fill a page
		n := g.IntN(400)
		return fmt.Sprint(n, strings.Repeat("x", 300+n))
	case "hundreds":
		return fmt.Sprint(g.IntN(200) - 40)
	case "s":
		return g.someTime(0, 1)
	case "ms":
		return g.someTime(0, 1000)
	case "unixS":
		return g.someTime(g.start.Unix(), 1)
	case "unixMs":
		return g.someTime(g.start.Unix(), 1000)
	}
	if text, err := strconv.Unquote(word); err == nil {
		return text
	}
	return pick(g, word, word, strings.ToLower(word))
}

// someTime returns an expiry. Each is a different whole number of hours away, so that the speed of the test has no
// effect on which keys live, or on GT and LT.
func (g *generator) someTime(origin, perSecond int64) string {
	seconds := int64(g.hours[0]+1) * 3600
	g.hours = g.hours[1:]
	switch g.IntN(12) {
	case 0:
		return g.expand("badTime")[0]
	case 1:
		seconds = -seconds
	}
	return fmt.Sprint((origin + seconds) * perSecond)
}

// command returns a data command. Some commands have too few arguments, too many, or a wrong one.
func (g *generator) command() []string {
	if g.IntN(16) == 0 {
		return g.expand("select")
	}
	g.family = pick(g, families...)
	if g.long && g.IntN(8) > 0 {
		g.family = pick(g, "list", "zset", "zset")
	}
	args := g.expand(g.family)
	switch i := 1 + g.IntN(len(args)-1); g.IntN(40) {
	case 0:
		return args[:i]
	case 1:
		return append(args, g.word("key"))
	case 2:
		if i > 1 {
			args[i] = g.word("key")
		}
	}
	return args
}

// script wraps commands in Lua. Only the first command may raise its error: Jatah undoes the changes of a script
// that fails, and Redis keeps them.
func (g *generator) script() []string {
	body, argv := "local r = {} ", []string(nil)
	for i := range 1 + g.IntN(3) {
		args, function := g.command(), "pcall"
		if i == 0 {
			function = pick(g, "call", "pcall")
		}
		var list []string
		for _, arg := range args {
			argv = append(argv, arg)
			form := "ARGV[%d]"
			if f, err := strconv.ParseFloat(arg, 64); err == nil && -100 < f && f < 100 && !g.old {
				form = pick(g, form, "tonumber(ARGV[%d])")
			}
			list = append(list, fmt.Sprintf(form, len(argv)))
		}
		result := pick(g, "v", "v", "v", "{type(v), v}", "v == false", "type(v) == 'table' and (v.err or v.ok or #v)")
		body += fmt.Sprintf("local v = redis.%s(%s) r[#r+1] = %s ", function, strings.Join(list, ", "), result)
	}
	keys := []string{"1", g.word("key")}
	keys = pick(g, keys, []string{"0"}, []string{"2", g.word("key"), g.word("key")})
	return slices.Concat([]string{"EVAL", body + pick(g, "return r", "return r[1]")}, keys, argv)
}

func (g *generator) commandOrScript() []string {
	if g.IntN(8) == 0 {
		return g.script()
	}
	return g.command()
}

// pipeline returns commands that are sent together. Their keys begin with one of two tags.
func (g *generator) pipeline() (commands [][]string) {
	commands = append(commands, g.expand("SELECT database")) // the last pipeline went to another node
	for range pick(g, 1, 4, 16) {
		g.useTag(g.IntN(2))
		if g.IntN(12) > 0 {
			commands = append(commands, g.commandOrScript())
			continue
		}
		commands = append(commands, []string{"MULTI"})
		for range g.IntN(5) {
			commands = append(commands, g.commandOrScript())
		}
		commands = append(commands, []string{pick(g, "EXEC", "EXEC", "EXEC", "DISCARD")})
	}
	return commands
}

func (g *generator) useTag(i int) { g.tag = fmt.Sprintf("{%d.%d}", g.seed, i) }

// readAll returns commands that read every key.
func (g *generator) readAll() (commands [][]string) {
	for i := range 2 {
		g.useTag(i)
		for _, family := range families {
			for _, form := range []string{"PTTL %s", "GET %s", "HGETALL %s", "LRANGE %s 0 -1", "ZPOPMIN %s 99"} {
				commands = append(commands, strings.Fields(fmt.Sprintf(form, g.tag+family)))
			}
		}
	}
	return commands
}

// episode returns pipelines on keys that no other seed uses.
func episode(seed uint64, start time.Time, old bool) (pipelines [][][]string) {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), seed: seed, start: start, old: old}
	g.hours = g.Perm(2000)
	g.long = seed%9 == 8 && !old
	for range 40 {
		pipelines = append(pipelines, g.pipeline())
	}
	for db := range strings.SplitSeq(grammar["database"], " | ") {
		pipelines = append(pipelines, append([][]string{{"SELECT", db}}, g.readAll()...))
	}
	return pipelines
}
