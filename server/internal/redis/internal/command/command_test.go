package command

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace/keyspacetest"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

func words(line string) [][]byte { return bytes.Fields([]byte(line)) }

// expect runs a command. testdata/transcript.txt explains the form of want.
func expect(t testing.TB, tx keyspace.Tx, line, want string) {
	t.Helper()
	args, w := words(line), resp.Writer{RESP3: true}
	cmd := Lookup(args[0])
	if text := cmd.Check(args); text != "" {
		w.Error(text)
	} else {
		cmd.Run(tx, args, &w)
	}
	got := strings.Join(strings.Fields(string(w.Buf)), " ")
	if start, open := strings.CutSuffix(want, "..."); got != want && !(open && strings.HasPrefix(got, start)) {
		t.Errorf("%.80s: got %.200s, want %s", line, got, want)
	}
}

func transcript(t testing.TB) []string {
	text, err := os.ReadFile("testdata/transcript.txt")
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(string(text), "\n")
}

func TestTranscript(t *testing.T) {
	tx := &keyspacetest.Tx{Time: 1000e9}
	for _, line := range transcript(t) {
		if sent, want, ok := strings.Cut(line, " => "); ok {
			expect(t, tx, sent, want)
		} else if d, err := time.ParseDuration(strings.TrimPrefix(line, "wait ")); err == nil {
			tx.Advance(d)
		} else if line != "" && line[0] != '#' {
			t.Fatalf("cannot read %q", line)
		}
	}
}

func TestBounds(t *testing.T) {
	tx := new(keyspacetest.Tx)
	half := strings.Repeat("x", keyspace.MaxValue/2)
	expect(t, tx, "GET "+half[:keyspace.MaxKey], "_")
	expect(t, tx, "MGET k "+half[:keyspace.MaxKey+1], "-ERR the key is longer...")
	expect(t, tx, "SET s "+half+half, "+OK")
	expect(t, tx, "SET s x"+half+half, "-ERR the value would be larger...")
	expect(t, tx, "MGET"+strings.Repeat(" s", 60000), "-ERR the reply would be larger...")
	expect(t, tx, "HSET h a "+half, ":1")
	expect(t, tx, "HSET h b 1 c "+half, "-ERR the value would be larger...")
	expect(t, tx, "HKEYS h", "*1 $1 a")
	expect(t, tx, "HMGET h"+strings.Repeat(" a", 60000), "-ERR the reply would be larger...")

	expect(t, tx, "INCR n", ":1")
	tx.Full = true
	expect(t, tx, "MSET n 7 new 1", "-OOM ...")
	expect(t, tx, "RENAME n new", "-OOM ...")
	expect(t, tx, "INCR n", ":2")
}

// addMembers is a ZADD of n members, as a sliding log has them.
func addMembers(n int) string {
	line := []byte("ZADD log")
	for i := range n {
		line = fmt.Appendf(line, " %d %013d", i, i)
	}
	return string(line)
}

func TestManyArguments(t *testing.T) {
	tx := new(keyspacetest.Tx)
	expect(t, tx, addMembers(20000)+" -1 0000000019999 -2 0000000000001", ":20000")
	expect(t, tx, "ZRANGE log 0 1", "*2 $13 0000000000001 $13 0000000019999")
}

// frozen is a transaction that drops what is stored, so that it allocates nothing itself.
type frozen struct{ keyspacetest.Tx }

func (*frozen) Set(string, keyspace.Value) bool { return true }

func TestCountersDoNotAllocate(t *testing.T) {
	scale.SkipUnderRace(t)
	tx := new(frozen)
	expect(t, &tx.Tx, "SET k 1000", "+OK")
	for _, line := range []string{
		"INCR k", "GET k", "INCREX k UBOUND 9999 EX 1 ENX", "EXPIRE k 1", "SET k 1 EX 1", "CL.THROTTLE k 9 1 60",
	} {
		args, buf := words(line), make([]byte, 0, 64)
		if n := testing.AllocsPerRun(1000, func() {
			cmd := Lookup(args[0])
			cmd.Check(args)
			cmd.Run(tx, args, &resp.Writer{Buf: buf})
		}); n > 0 {
			t.Errorf("%s: %v allocations", line, n)
		}
	}
}

func BenchmarkSlidingLogOf1000(b *testing.B) {
	tx := new(frozen)
	expect(b, &tx.Tx, addMembers(1000), ":1000")
	for _, line := range []string{"ZREMRANGEBYSCORE log 0 0", "ZCARD log", "ZADD log 1000 0000000001000"} {
		args, buf := words(line), make([]byte, 0, 64)
		b.Run(string(args[0]), func(b *testing.B) {
			for b.Loop() {
				Lookup(args[0]).Run(tx, args, &resp.Writer{Buf: buf})
			}
		})
	}
}

// FuzzRun runs any command on any stored bytes, as each kind of value.
func FuzzRun(f *testing.F) {
	for _, line := range transcript(f) {
		if sent, _, ok := strings.Cut(line, " => "); ok {
			f.Add(sent, []byte("\x01a\x0812345678\x01b\x0812345679"))
			f.Add(sent, []byte("12"))
		}
	}
	f.Fuzz(func(t *testing.T, line string, data []byte) {
		args := bytes.Split([]byte(line), []byte(" "))
		cmd := Lookup(args[0])
		if cmd == nil || len(args) < 2 || cmd.Check(args) != "" {
			return
		}
		for kind := range kindNames {
			before := map[string]keyspace.Value{string(args[1]): {Kind: kind, Data: data}}
			tx, w, original := &keyspacetest.Tx{Values: maps.Clone(before)}, resp.Writer{}, string(data)
			cmd.Run(tx, args, &w)
			if len(w.Buf) == 0 || resp.ReplyLen(w.Buf) != len(w.Buf) {
				t.Fatalf("%q is not one reply", w.Buf)
			}
			mayChange := cmd.Writes && w.Buf[0] != '-'
			changed := !mayChange && !reflect.DeepEqual(tx.Values, before)
			if string(data) != original || changed {
				t.Errorf("the value has changed; the reply is %q", w.Buf)
			}
		}
	})
}
