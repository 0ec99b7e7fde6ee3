package script

import (
	"bytes"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	memory "github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace/keyspacetest"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

var (
	testKeys = bytes.Fields([]byte("{k}a {k}b"))
	testArgs = bytes.Fields([]byte("10 2.5 text"))
	testCall = Call{Keys: testKeys, Args: testArgs, Steps: MaxSteps}
	quiet    = slog.New(slog.DiscardHandler)
)

// newCache has capacity for 5 MiB.
func newCache() *Cache { return New(quiet, memory.New(0, 80<<20)) }

func newTx() *keyspacetest.Tx { return &keyspacetest.Tx{Time: 1e18} }

// eval returns the reply of a script in RESP3.
func eval(tx keyspace.Tx, body string) string {
	w := resp.Writer{RESP3: true}
	if s, _, err := newCache().Load([]byte(body)); err != nil {
		w.Error(err.Error())
	} else {
		s.Run(tx, testCall, &w)
	}
	return string(w.Buf)
}

// keep makes a script that holds on to the value of an expression, again and again.
func keep(setup, expression string) string {
	return setup + " local all = {} for i = 1, 1e9 do all[i] = " + expression + " end"
}

const (
	long  = "local s = ('a'):rep(500000) "
	cycle = "local t = {} t[1] = t "
	tree  = "local t = {} for i = 1, 60 do t = {t, t} end "
)

var hostile = []struct{ body, want string }{
	{"while true do end", "steps"},
	{"while true do pcall(function() while true do end end) end", "steps"},
	{"while true do xpcall(error, type) end", "steps"},
	{"local function f() return f() end f()", "steps"},
	{"local function f() f() end f()", "stack overflow"},
	{"local function f() pcall(f) end f()", "nested calls of pcall"},
	{"local function f() ('a'):gsub('a', f) end f()", "stack overflow"},
	{"local function f(...) f(1, ...) end f(('a'):rep(7000):byte(1, -1))", "overflow"},
	{"local t = {} setmetatable(t, {__newindex = t}).a = 1", "loop in settable"},
	{"local s = 'a' while true do s = s .. s end", "bytes in a string"},
	{"return ('ab'):rep(2^40)", "bytes in a string"},
	{long + "return ('%s%s%s'):format(s, s, s)", "bytes in a string"},
	{long + "return s:gsub('', s)", "bytes in a string"},
	{long + "return table.concat({1, 2, 3, 4}, s)", "bytes in a string"},
	{long + "while s <= s do end", "steps"},
	{long + "return {s, s, s}", "bytes in a reply"},
	{long + "return s:find('a*a*a*a*b')", "steps"},
	{long + "return s:find(('a?'):rep(1e5))", "too complex"},
	{long + "while true do redis.call('set', KEYS[2], s) end", "steps"},
	{long + "local t = {} while true do t[s] = t[s] end", "steps"},
	{"return ('%999999999d'):format(1)", "invalid option"},
	{"for i = 1, 1e9 do redis.call('incr', KEYS[1] .. i) end", "steps"},
	{"return unpack({}, -2^31, 2^31)", "too many results"},
	{"local t = {('a'):rep(7000):byte(1, -1)} while true do table.sort(t) end", "steps"},
	{keep(long, "s .. i"), "steps"},
	{keep(long, "s:upper()"), "steps"},
	{keep("", "{a = i}"), "steps"},
	{keep("", "rawset({}, 'a', i)"), "steps"},
	{keep("", "{[1e5] = i}"), "steps"},
	{keep("", "rawset({}, 1e5, i)"), "steps"},
	{keep("", "rawset({[5e7] = i}, 6e7, i)"), "steps"},
	{keep("", "function() return i end"), "steps"},
	{keep("", "{unpack({}, 1, 7000)}"), "steps"},
	{cycle + "return t", "contains itself"},
	{cycle + "return cjson.encode(t)", "contains itself"},
	{cycle + "return cmsgpack.pack(t)", "contains itself"},
	{tree + "return t", "exceeded"},
	{tree + "return cjson.encode(t)", "steps"},
	{"return cjson.decode(('['):rep(1e5))", "max depth"},
	{`return cmsgpack.unpack(('\145'):rep(1e5))`, "nested"},
	{`return cmsgpack.unpack('\219\127\255\255\255')`, "Missing bytes"},
	{"return " + strings.Repeat("{", 30000) + strings.Repeat("}", 30000), "syntax levels"},
	{"return 1" + strings.Repeat("+1", 30000), "syntax levels"},
	{"return {" + strings.Repeat("1,", 30000) + "}", "statements and expressions"},
	{"return {" + strings.Repeat("function()end,", 4600) + "}", "functions"},
	{strings.Repeat("repeat ", 90) + "f(function()end)" + strings.Repeat(" until 1", 90) +
		strings.Repeat(" f(function()end)", 200), "functions"},
	{strings.Repeat(" ", maxBody), "at most"},
	{"error('late')", "late"},
	{"redis.call('lpush', KEYS[1], 1)", "WRONGTYPE"},
	{"redis.call('eval', 'return 1', 0)", "Unknown Redis command"},

	// Nothing may stay behind for the next script.
	{"tonumber = nil", "readonly"},
	{"function f() end", "readonly"},
	{"function redis:call() end", "readonly"},
	{"local a; a, math.pi = 1, 3", "readonly"},
	{"rawset(_G, 'x', 1)", "readonly"},
	{"table.insert(cjson, 1, 1)", "readonly"},
	{"setmetatable(_G, nil)", "readonly"},
	{"setmetatable({}, {__newindex = string}).x = 1", "readonly"},
	{"getmetatable('').__index = nil", "readonly"},
	{"getmetatable(_G).__index = nil", "readonly"},
	{"setmetatable(cjson.null, {})", "table expected"},
}

func TestAHostileScriptFailsAndChangesNothing(t *testing.T) {
	scale.SkipIfShort(t)
	synctest.Test(t, func(t *testing.T) { // the clock stands still, so the other bounds must do
		for _, c := range hostile {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			tx := newTx()
			got := eval(tx, "redis.call('incr', KEYS[1]) "+c.body)
			runtime.ReadMemStats(&after)
			if got[0] != '-' || !strings.Contains(got, c.want) {
				t.Errorf("%.100s: got %.200q, want an error with %q", c.body, got, c.want)
			}
			expect.Equal(t, fmt.Sprintf("keys after %.100s", c.body), len(tx.Values), 0)
			if mb := (after.TotalAlloc - before.TotalAlloc) >> 20; mb > 100 {
				t.Errorf("%.100s: allocated %d MB", c.body, mb)
			}
			if got := eval(tx, "return redis.call('incrby', KEYS[1], tonumber(ARGV[1]))"); got != ":10\r\n" {
				t.Errorf("%.100s: the next script got %q", c.body, got)
			}
		}
	})
}

func TestLargeHonestScriptsFit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for body, want := range map[string]int{
			"local n = 0 for i = 1, 100000 do n = n + 1 end return n":                                     100000,
			"local t = {} for i = 1, 30000 do t[i] = i end return #t":                                     30000,
			"for i = 1, 5000 do redis.call('incr', KEYS[1]) end return redis.call('incr', KEYS[1])":       5001,
			"for i = 1, 1000 do redis.call('zadd', KEYS[1], i, i) end return redis.call('zcard', '{k}a')": 1000,
			"return #{" + strings.Repeat("1, ", 50) + "a = 1, unpack(ARGV)}":                              53,
		} {
			expect.Equal(t, "reply to "+body, eval(newTx(), body), fmt.Sprintf(":%d\r\n", want))
		}
	})
}

// slowTx lets time pass with each read.
type slowTx struct {
	keyspace.Tx
	pause time.Duration
}

func (tx slowTx) Get(key string) (keyspace.Value, bool) {
	time.Sleep(tx.pause)
	return tx.Tx.Get(key)
}

func TestTheClockEndsSlowStepsButBearsPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const body = "for i = 1, %d do for j = 1, 1000 do end redis.call('get', KEYS[1]) end return 1"
		if got := eval(slowTx{newTx(), time.Millisecond}, fmt.Sprintf(body, 200)); !strings.Contains(got, "100ms") {
			t.Errorf("slow steps: %q", got)
		}
		if got := eval(slowTx{newTx(), time.Minute}, fmt.Sprintf(body, 20)); got != ":1\r\n" {
			t.Errorf("pauses: %q", got)
		}
	})
}

func TestChangedArgumentsDoNotReachTheNextScript(t *testing.T) {
	const show = "return cjson.encode({KEYS, _G.ARGV, getmetatable(ARGV)})"
	want := eval(newTx(), show)
	for _, change := range []string{
		"KEYS.x = 1", "rawset(ARGV, 0, 1)", "setmetatable(ARGV, {})", "table.remove(ARGV, 1)", "ARGV[1] = 10 error()",
		"pcall(function() cjson = nil end)",
	} {
		eval(newTx(), change)
		if got := eval(newTx(), show); got != want {
			t.Errorf("after %s: %q, want %q", change, got, want)
		}
	}
}

func TestNoWayOut(t *testing.T) {
	for name := range strings.FieldsSeq("io os require package debug dofile loadfile load loadstring getfenv print") {
		if got := eval(newTx(), "return "+name); !strings.Contains(got, "nonexistent global") {
			t.Errorf("%s: got %q, want a nonexistent global", name, got)
		}
	}
}

func TestAReturnedErrorKeepsTheChanges(t *testing.T) {
	tx := newTx()
	got := eval(tx, "redis.call('incr', KEYS[1]) return redis.error_reply('OVER limit')")
	if got != "-OVER limit\r\n" || len(tx.Values) != 1 {
		t.Errorf("%q and %d keys", got, len(tx.Values))
	}
}

func TestScriptsCannotFloodTheLog(t *testing.T) {
	var log bytes.Buffer
	cache, tx := New(slog.New(slog.NewTextHandler(&log, nil)), memory.New(0, 0)), newTx()
	s, _, _ := cache.Load([]byte("for i = 1, 50 do redis.log(redis.LOG_WARNING, 'line', i) end"))
	for range 2 {
		s.Run(tx, testCall, new(resp.Writer))
		tx.Advance(time.Second)
	}
	if n := strings.Count(log.String(), `text="line `); n != 2*logLinesPerSecond {
		t.Errorf("%d lines:\n%s", n, &log)
	}
}

func TestTheCacheDropsTheOldestThatIsNotKept(t *testing.T) {
	for size, capacity := range map[int]int{20: maxScripts, maxBody: 63} {
		cache := newCache()
		var names [][]byte
		for i := range capacity + 1 {
			s, _, err := cache.Load(fmt.Appendf(nil, "--%*d", size-2, i))
			if err != nil {
				t.Fatal(err)
			}
			if i == 0 {
				s.Keep()
			}
			names = append(names, []byte(strings.ToUpper(s.SHA)))
		}
		for i, want := range []bool{true, false, true} {
			expect.Equal(t, fmt.Sprintf("script %d of %d bytes is cached", i, size), cache.Find(names[i]) != nil, want)
		}
	}
}

func FuzzScript(f *testing.F) {
	for _, line := range recordedLines(f) {
		if isScript(line) {
			f.Add(line)
		}
	}
	f.Fuzz(func(t *testing.T, body string) {
		got := eval(newTx(), body)
		if resp.ReplyLen([]byte(got)) != len(got) || got == "" {
			t.Errorf("not one reply: %q", got)
		}
		if got := eval(newTx(), "return {#ARGV, tostring(math.pi), true}"); !strings.HasSuffix(got, "898\r\n:1\r\n") {
			t.Errorf("the next script got %q", got)
		}
	})
}

func BenchmarkFixedWindow(b *testing.B) {
	s, _, _ := newCache().Load([]byte(`
		redis.call('set', KEYS[1], 0, 'NX', 'EX', ARGV[1])
		return {redis.call('incrby', KEYS[1], 1), redis.call('pttl', KEYS[1])}`))
	tx, w := newTx(), new(resp.Writer)
	s.Run(tx, testCall, w)
	start := tx.Savepoint()
	b.ReportAllocs()
	for b.Loop() {
		w.Buf = w.Buf[:0]
		s.Run(tx, testCall, w)
		tx.Rollback(start)
	}
}
