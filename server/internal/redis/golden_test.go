package redis

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/golden"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// keptLimits has each algorithm. One key has used 3 of the 10 tokens of each.
func keptLimits() (all []jatah.Limit) {
	day := jatah.PerDay(10)
	all = []jatah.Limit{
		{Name: "token_bucket", Rate: day},
		{Name: "two_rates", Rates: []jatah.Rate{day, jatah.Per(20, 100*time.Hour)}},
		{Name: "split", Rate: day, Mode: jatah.Split},
		{Name: "concurrency", Algorithm: jatah.Concurrency, Max: 10, TTL: time.Hour},
		{Name: "burst_average", Algorithm: jatah.BurstAverage, Rate: day, Burst: 10, BurstRate: jatah.PerDay(40),
			BurstThreshold: jatah.PerDay(5), BurstTime: 96 * time.Hour},
		{Name: "leaky_bucket", Algorithm: jatah.LeakyBucket, Rate: day},
	}
	for _, window := range []jatah.Algorithm{
		jatah.FixedWindow, jatah.AnchoredWindow, jatah.SlidingWindow, jatah.SlidingLog,
	} {
		all = append(all, jatah.Limit{Name: string(window), Algorithm: window, Rate: day})
	}
	return all
}

// logEntries is enough for a sorted set that has pages.
const logEntries = 400

// fillState gives a node one of each thing that its files can have. It returns the id of a reservation.
func fillState(r *ports) (reservation string) {
	ctx, node := r.t.Context(), (*jatah.Node)(r.server(0).node)
	for _, limit := range keptLimits() {
		l, err := node.Publish(ctx, limit)
		if err != nil {
			r.t.Fatal(err)
		}
		for range 3 {
			if limit.Max > 0 {
				testnode.InternalLimiter(l).AcquireDetached(ctx, "k", time.Hour)
			} else {
				l.Take(ctx, "k", 1)
			}
		}
	}
	if err := node.SetOverride(ctx, "token_bucket", jatah.Override{Key: "vip", Rate: jatah.PerDay(50)}); err != nil {
		r.t.Fatal(err)
	}
	l, _ := node.Lookup("token_bucket")
	testnode.Internal(node).Idempotent("scope", "once").Take(ctx, testnode.InternalLimiter(l), "repeats", 4, 0)
	held, _ := l.Reserve(ctx, "reserves", 8, time.Hour)

	c := r.dial(0)
	c.expect(`SET text hello EX 100 -> OK
		INCRBY counter 7 -> 7
		HSET hash field value -> 1
		ZADD set 1 a 2 b -> 2`)
	for i := range logEntries {
		c.expect(fmt.Sprintf("ZADD log %d e%d -> 1", i, i))
	}
	return held.ID()
}

// checkState looks for all that fillState has left.
func checkState(r *ports, reservation string) {
	ctx, node := r.t.Context(), (*jatah.Node)(r.server(0).node)
	has := func(limit, key string, want int64) {
		l, ok := node.Lookup(limit)
		if !ok {
			r.t.Fatalf("the limit %s is lost", limit)
		}
		if state, err := l.Peek(ctx, key); err != nil || state.Remaining != want {
			r.t.Errorf("%s of %s has %d tokens, want %d: %v", key, limit, state.Remaining, want, err)
		}
	}
	for _, limit := range keptLimits() {
		has(limit.Name, "k", 7)
	}
	has("token_bucket", "vip", 50)
	l, _ := node.Lookup("token_bucket")
	retry := testnode.Internal(node).Idempotent("scope", "once").Take(ctx, testnode.InternalLimiter(l), "repeats", 4, 0)
	if !retry.OK {
		r.t.Errorf("the retry of an admitted take: %+v", retry)
	}
	has("token_bucket", "repeats", 6)
	has("token_bucket", "reserves", 2)
	held, err := node.Reservation(reservation)
	if err != nil {
		r.t.Fatal(err)
	}
	held.Commit(ctx, 5)
	has("token_bucket", "reserves", 5)

	r.dial(0).expect(fmt.Sprintf(`GET text -> hello
		TTL text -> 9...
		INCR counter -> 8
		HGET hash field -> value
		ZRANGE set 0 -1 -> [a b]
		ZCARD log -> %d
		ZSCORE log e345 -> 345`, logEntries))
}

// laterFile adds fields to the header and to the payload of a file.
func laterFile(t *testing.T, file []byte) []byte {
	line, payload, _ := bytes.Cut(file[:len(file)-sha256.Size], []byte("\n"))
	var header map[string]any
	if err := json.Unmarshal(line, &header); err != nil {
		t.Fatal(err)
	}
	later := golden.Later(payload)
	if len(later) == len(payload) {
		t.Fatalf("the file with the header %s cannot gain fields", line)
	}
	later = append(later, "\xa7section"...)
	header["later"] = true
	if header["size"] != nil {
		header["size"] = len(later)
	}
	line, _ = json.Marshal(header)
	file = slices.Concat(line, []byte("\n"), later)
	sum := sha256.Sum256(file)
	return append(file, sum[:]...)
}

// A failure means that an upgrade would lose state. See "Add a field" in CONTRIBUTING.md.
func TestGoldenOfStateFiles(t *testing.T) {
	files := map[string][]byte{"n1.state": nil, "n1.limits": nil}
	later := map[string][]byte{} // a later version adds its fields behind those of this one
	var reservation, laterReservation string
	inCluster(t, 1, Config{}, func(r *ports) {
		r.next.StateDir = t.TempDir()
		r.restart(0)
		laterReservation = fillState(r)
		reservation = string(golden.Bytes(r.t, "reservation", []byte(laterReservation)))
		r.stop(0)
		for name := range files {
			now, err := os.ReadFile(filepath.Join(r.next.StateDir, "n1", name))
			if err != nil {
				r.t.Fatal(err)
			}
			files[name], later[name] = golden.Bytes(r.t, name, now), laterFile(r.t, now)
		}
	})
	check := func(t *testing.T) {
		dir := t.TempDir()
		if err := os.Mkdir(filepath.Join(dir, "n1"), 0o700); err != nil {
			t.Fatal(err)
		}
		for name, file := range files {
			if err := os.WriteFile(filepath.Join(dir, "n1", name), file, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		inCluster(t, 1, Config{}, func(r *ports) {
			r.next.StateDir = dir
			r.restart(0)
			checkState(r, reservation)
		})
	}
	t.Run("as they were written", check)
	files, reservation = later, laterReservation
	t.Run("with added fields", check)
}

func TestGoldenOfARequest(t *testing.T) {
	request := []byte{optionRESP3, optionLongReply, optionLongRun, requestHeader}
	golden.Written(t, "request", appendTransaction(request, 2, []byte("commands")))
}
