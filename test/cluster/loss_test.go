package clustertest

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/facts"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/ring"
)

func TestALossIsReported(t *testing.T) {
	t.Parallel()
	kill := func(from, to int) func(*bubble) {
		return func(b *bubble) { (&ledger{b: b}).kill(b.hosts[from:to]...) }
	}
	restart := func(from, to int, after time.Duration) func(*bubble) {
		return func(b *bubble) {
			kill(from, to)(b)
			time.Sleep(after)
			for _, h := range b.hosts[from:to] {
				h.open()
			}
		}
	}
	roll := func(b *bubble) {
		for _, h := range b.up() {
			time.Sleep(3 * time.Second)
			h.leave()
			h.open()
		}
	}
	cases := []struct {
		name                string
		nodes               int // those after the sixth are stateless
		event               func(*bubble)
		disks, lost, logged bool
	}{
		{name: "all seeds restarted", nodes: 3, event: restart(0, 2, 0), lost: true, logged: true},
		{name: "a rolling restart after a loss", nodes: 5, event: func(b *bubble) { kill(3, 5)(b); roll(b) },
			lost: true, logged: true},
		{name: "one killed", nodes: 3, event: kill(0, 1)},
		{name: "rolling restart", nodes: 3, event: roll},
		{name: "a majority restarted from files", nodes: 5, disks: true, event: restart(2, 5, 0)},
		{name: "two return late with files", nodes: 6, disks: true, event: restart(4, 6, 5*time.Second), logged: true},
		{name: "two killed", nodes: 6, event: kill(4, 6), lost: true, logged: true},
		{name: "two restarted", nodes: 6, event: restart(0, 2, 0), lost: true, logged: true},
		{name: "a majority restarted", nodes: 5, event: restart(2, 5, 0), lost: true, logged: true},
		{name: "one of two killed", nodes: 2, event: kill(0, 1)},
		{name: "stateless killed", nodes: 8, event: kill(6, 8)},
		{name: "scaling", nodes: 3, event: func(b *bubble) {
			b.add(2)
			b.hosts[3].open()
			b.hosts[4].open()
			b.together(time.Minute, 5)
			b.hosts[1].leave()
			b.hosts[2].leave()
		}},
		{name: "all restarted from files", nodes: 3, disks: true, event: restart(0, 3, 0)},
	}
	for _, tt := range scale.Rows(6, cases...) {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			inBubble(t, 1, daily, 0, func(b *bubble) {
				var log testlog.Log
				b.tune = func(c *jatah.Config) {
					c.Logger, c.Stateless = log.Logger(), c.Node > "n6"
					if tt.disks {
						c.StateDir = filepath.Join(dir, c.Node)
					}
				}
				b.start(tt.nodes)
				b.keys = keyOfEachPartition(b.hosts[0].node())
				for _, key := range b.keys {
					b.hosts[0].limiter().Take(b.t.Context(), key, 10)
				}
				time.Sleep(6 * time.Second)
				began := time.Now()
				tt.event(b)
				time.Sleep(10 * time.Second)
				b.checkLoss(tt.lost, began)
				if got := log.Count(slog.LevelError) > 0; got != tt.logged {
					b.t.Errorf("logged an error: got %t, want %t: %v", got, tt.logged, log.Find(slog.LevelError))
				}
			})
		})
	}
}

func keyOfEachPartition(n *jatah.Node) []string {
	r, _ := ring.New(internalNode(n).Engine().Ring(), []string{n.Name()})
	keys := make([]string, r.Partitions())
	for i := range 20 * len(keys) {
		key := fmt.Sprint(i)
		keys[r.Partition(r.Hash(daily.Name, key))] = key
	}
	return keys
}

// checkLoss compares the reported loss with the keys that have no usage.
func (b *bubble) checkLoss(wantLoss bool, began time.Time) {
	first := b.up()[0]
	want := 0
	for _, key := range b.keys {
		st := peek(b.t, first.limiter(), key)
		if st.Spent == 0 {
			want++
		}
	}
	var loss inspect.Loss
	for _, h := range b.up() {
		loss = loss.Plus(h.node().Inspect().Info().Loss)
	}
	if loss.Partitions != want {
		b.t.Errorf("lost partitions: got %d, want %d", loss.Partitions, want)
	}
	share := 100 * float64(want) / float64(len(b.keys))
	at := time.Unix(0, loss.At).UTC()
	if wantLoss && at.Sub(began).Abs() > 10*time.Second {
		b.t.Errorf("time of the loss: got %v, want about %v", at, began)
	}
	findings := fmt.Sprint(first.doctor().Findings)
	if found := facts.In(findings, fmt.Sprintf("%.1f%% ... %s", share, at.Format(time.RFC3339))); found != wantLoss {
		b.t.Errorf("the doctor reports a loss: got %t, want %t: %s", found, wantLoss, findings)
	}
}
