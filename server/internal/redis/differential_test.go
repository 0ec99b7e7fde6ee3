package redis

import (
	"bytes"
	"fmt"
	"net"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/server/internal/redis/internal/command"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

// episodes returns how many episodes are compared. It is even, for both versions of the protocol.
func episodes() uint64 { return uint64(scale.Times(4)) }

// recording is an episode with the replies of a real Redis.
type recording struct {
	seed      uint64
	pipelines [][][]string
	replies   [][]resp.Reply
}

// hello chooses RESP2 for even seeds and RESP3 for odd seeds.
func (r recording) hello() [][]string { return [][]string{{"HELLO", fmt.Sprint(2 + r.seed%2)}} }

// TestAgreesWithRedis sends random commands, transactions and scripts to a real Redis. Three nodes, asked in turn,
// must then give the same replies.
func TestAgreesWithRedis(t *testing.T) {
	scale.SkipIfShort(t)
	scale.SkipUnderRace(t)
	redis := startRedis(t)
	old := exchange(t, redis, [][]string{{"INCREX", "k"}})[0].Type == '-'
	if old {
		t.Log("this Redis is older than 8.8: INCREX and some forms of numbers are not compared")
	}
	start := time.Now()
	var recordings []recording
	for i := range episodes() {
		seed := scale.FirstSeed() + i
		r := recording{seed: seed, pipelines: episode(seed, start, old)}
		exchange(t, redis, r.hello())
		for _, commands := range r.pipelines {
			r.replies = append(r.replies, exchange(t, redis, commands))
		}
		recordings = append(recordings, r)
	}
	took := time.Since(start)
	start = start.Round(0) // the monotonic clock means nothing in virtual time

	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(start))
		r := startPorts(t, 3, jatah.Config{}, Config{})
		nodes := []net.Conn{r.dial(0), r.dial(1), r.dial(2)}
		for _, recording := range recordings {
			recording.replay(r.t, nodes, func() time.Duration { return took + time.Since(start) })
		}
	})
}

// replay stops at the first difference. skew says by how much the clocks of Redis and the nodes may differ.
func (r recording) replay(t *testing.T, nodes []net.Conn, skew func() time.Duration) {
	for _, node := range nodes {
		exchange(t, node, r.hello())
	}
	for p, commands := range r.pipelines {
		begin := 0 // of the transaction, or else the command itself
		for i, got := range exchange(t, nodes[p%len(nodes)], commands) {
			want, sent := r.replies[p][i], commands[begin:i+1]
			var slack int64
			if slices.ContainsFunc(slices.Concat(sent...), readsExpiry.MatchString) {
				slack = skew().Milliseconds() + 2
			}
			if !sameReply(got, want, slack) {
				t.Errorf("JATAH_TEST_SEED=%d: %q\nJatah: %c %.300q\nRedis: %c %.300q",
					r.seed, sent, got.Type, show(got), want.Type, show(want))
				return
			}
			if name := commands[i][0]; sent[0][0] != "MULTI" || name == "EXEC" || name == "DISCARD" {
				begin = i + 1
			}
		}
	}
}

var readsExpiry = regexp.MustCompile(`(?i)^p?(ttl|expiretime)$`)

// sameReply compares types and texts exactly. Integers that can be expiries may differ by slack.
func sameReply(a, b resp.Reply, slack int64) bool {
	near := min(a.Int, b.Int) > 1000 && max(a.Int-b.Int, b.Int-a.Int) <= slack
	return a.Type == b.Type && a.Null == b.Null && (a.Int == b.Int || near) && bytes.Equal(a.Text, b.Text) &&
		slices.EqualFunc(a.Items, b.Items, func(a, b resp.Reply) bool { return sameReply(a, b, slack) })
}

func TestEveryDataCommandIsCompared(t *testing.T) {
	sent := map[string]bool{"time": true, "cl.throttle": true} // two clocks never agree, and Redis lacks redis-cell
	for seed := range uint64(10) {
		pipelines := append(episode(seed, time.Now(), false), databaseEpisode(seed))
		for _, args := range slices.Concat(pipelines...) {
			sent[strings.ToLower(args[0])] = true
		}
	}
	for _, cmd := range command.All() {
		if !sent[cmd.Name] {
			t.Errorf("the grammar lacks %s", cmd.Name)
		}
	}
}

// exchange sends a pipeline and returns its replies.
func exchange(t *testing.T, conn net.Conn, commands [][]string) (replies []resp.Reply) {
	var w resp.Writer
	for _, args := range commands {
		w.Array(len(args))
		for _, arg := range args {
			w.String(arg)
		}
	}
	conn.SetDeadline(time.Now().Add(time.Minute))
	go conn.Write(w.Buf) // an error shows in Read
	for unread := []byte(nil); len(replies) < len(commands); {
		reply, n, err := resp.ParseReply(unread)
		if n > 0 {
			replies, unread = append(replies, reply), unread[n:]
		} else if err == nil {
			unread = slices.Grow(unread, 512)
			n, err = conn.Read(unread[len(unread):cap(unread)])
			unread = unread[:len(unread)+n]
		}
		if err != nil {
			t.Fatalf("reading the reply to %q: %v", commands[len(replies)], err)
		}
	}
	return replies
}

func startRedis(t *testing.T) net.Conn {
	if _, err := exec.LookPath("redis-server"); err != nil || runtime.GOARCH != "amd64" {
		t.Skip("needs redis-server on amd64; other processors give Redis another precision for floats")
	}
	// Only a hash that is stored as a listpack keeps the order of its fields.
	return proctest.Redis(t, "--hash-max-listpack-value", "100000")
}
