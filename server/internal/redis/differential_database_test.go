package redis

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

// databaseForms are commands on whole databases, and some that fill them. K stands for a key, and P for a pattern.
var databaseForms = strings.Split(`SET K 1 | SET K 1 | SET K 1 | INCR K | HSET K f 1 | RPUSH K 1 | ZADD K 1 m | DEL K |
	PEXPIREAT K 1 | GET K | DBSIZE | DBSIZE | KEYS * | KEYS P | KEYS P | KEYS P | KEYS P | KEYS P | KEYS P |
	SCAN 0 COUNT 999 | SCAN 0 MATCH P COUNT 999 | SCAN 0 COUNT 999 TYPE Hash | scan 0 type string match P count 999 |
	SCAN 0 COUNT 999 TYPE what`, "|")

// rareForms are the flushes, and invalid commands.
var rareForms = strings.Split(`FLUSHDB | FLUSHDB async | FLUSHALL SYNC | FLUSHALL | FLUSHDB now | FLUSHALL SYNC SYNC |
	DBSIZE 1 | KEYS | SCAN | SCAN x | SCAN 0 COUNT 0 | SCAN 0 COUNT x | SCAN 0 MATCH | SCAN 0 WHAT 1`, "|")

// databaseEpisode returns one pipeline, with databases, transactions and scripts.
func databaseEpisode(seed uint64) (commands [][]string) {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0))}
	word := func(most int, parts ...string) (w string) {
		for range g.IntN(most + 1) {
			w += pick(g, parts...)
		}
		return w
	}
	command := func() []string {
		args := strings.Fields(pick(g, databaseForms...))
		if g.IntN(12) == 0 {
			args = strings.Fields(pick(g, rareForms...))
		}
		for i, arg := range args {
			switch arg {
			case "K":
				args[i] = word(2, "a", "b", "c", "-", "]", `\`)
			case "P":
				args[i] = word(4, "*", "*", "*", "?", "a", "b", "[", "]", "^", "-", `\`, "[a-b]", "[^a]", "[c-a]")
			}
		}
		return args
	}
	for range 150 {
		switch n := g.IntN(12); {
		case n > 2:
			commands = append(commands, command())
		case n == 0:
			commands = append(commands, []string{"SELECT", pick(g, "0", "15")})
		case n == 1:
			commands = append(commands, append([]string{"EVAL", "return redis.pcall(unpack(ARGV))", "0"}, command()...))
		default:
			commands = append(commands, []string{"MULTI"}, command(), command(), command(), command(), []string{"EXEC"})
		}
	}
	return commands
}

// sortKeys sorts the lists of keys in a reply. Their order means nothing.
func sortKeys(r resp.Reply) {
	if !slices.ContainsFunc(r.Items, func(item resp.Reply) bool { return item.Type != '$' }) {
		slices.SortFunc(r.Items, func(a, b resp.Reply) int { return bytes.Compare(a.Text, b.Text) })
	}
	for _, item := range r.Items {
		sortKeys(item)
	}
}

func TestWholeDatabasesAgreeWithRedis(t *testing.T) {
	scale.SkipIfShort(t)
	scale.SkipUnderRace(t)
	var commands [][]string
	for i := range episodes() {
		commands = append(commands, databaseEpisode(scale.FirstSeed()+i)...)
	}
	want := exchange(t, startRedis(t), commands)
	inCluster(t, 3, Config{}, func(r *ports) {
		for i, got := range exchange(r.t, r.dial(1), commands) {
			sortKeys(got)
			sortKeys(want[i])
			if !sameReply(got, want[i], 0) {
				r.t.Fatalf("the last of %q\nJatah: %q\nRedis: %q", commands[max(0, i-5):i+1], show(got), show(want[i]))
			}
		}
	})
}
