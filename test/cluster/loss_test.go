package clustertest

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/substr"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/ring"
)

func TestALossIsReported(t *testing.T) {
	t.Parallel()
	kill := func(from, to int) func(*checkedCluster) {
		return func(cc *checkedCluster) { cc.kill(nil, cc.hosts[from:to]...) }
	}
	restart := func(from, to int, after time.Duration) func(*checkedCluster) {
		return func(cc *checkedCluster) {
			kill(from, to)(cc)
			time.Sleep(after)
			for _, h := range cc.hosts[from:to] {
				h.open()
			}
		}
	}
	roll := func(cc *checkedCluster) {
		for _, h := range cc.up() {
			time.Sleep(3 * time.Second)
			h.leave()
			h.open()
		}
	}
	cases := []struct {
		name                string
		nodes               int // those after the sixth are stateless
		event               func(*checkedCluster)
		disks, lost, logged bool
	}{
		{name: "all seeds restarted", nodes: 3, event: restart(0, 2, 0), lost: true, logged: true},
		{name: "a rolling restart after a loss", nodes: 5, event: func(cc *checkedCluster) { kill(3, 5)(cc); roll(cc) },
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
		{name: "scaling", nodes: 3, event: func(cc *checkedCluster) {
			cc.add(2)
			cc.hosts[3].open()
			cc.hosts[4].open()
			cc.together(time.Minute, 5)
			cc.hosts[1].leave()
			cc.hosts[2].leave()
		}},
		{name: "all restarted from files", nodes: 3, disks: true, event: restart(0, 3, 0)},
	}
	for _, tt := range scale.Rows(6, cases...) {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			inCluster(t, 1, daily, 0, func(cc *checkedCluster) {
				var log testlog.Log
				cc.tune = func(c *jatah.Config) {
					c.Logger = log.Logger()
					if c.Node > "n6" {
						c.Join, c.Servers = nil, testnode.Addrs(6)
					}
					if tt.disks {
						c.StateDir = filepath.Join(dir, c.Node)
					}
				}
				cc.start(tt.nodes)
				cc.keys = keyOfEachPartition(cc.hosts[0].node())
				for _, key := range cc.keys {
					cc.hosts[0].limiter().Take(cc.t.Context(), key, 10)
				}
				time.Sleep(2 * time.Second)
				began := time.Now()
				tt.event(cc)
				time.Sleep(10 * time.Second)
				cc.checkLoss(tt.lost, began)
				if got := log.Count(slog.LevelError) > 0; got != tt.logged {
					cc.t.Errorf("logged an error: got %t, want %t: %v", got, tt.logged, log.Find(slog.LevelError))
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
func (cc *checkedCluster) checkLoss(wantLoss bool, began time.Time) {
	first := cc.up()[0]
	want := 0
	for _, key := range cc.keys {
		st := peek(cc.t, first.limiter(), key)
		if st.Spent == 0 {
			want++
		}
	}
	var loss inspect.Loss
	for _, h := range cc.up() {
		loss = loss.Plus(h.node().Inspect().Info().Loss)
	}
	if loss.Partitions != want {
		cc.t.Errorf("lost partitions: got %d, want %d", loss.Partitions, want)
	}
	share := 100 * float64(want) / float64(len(cc.keys))
	at := time.Unix(0, loss.At).UTC()
	if wantLoss && at.Sub(began).Abs() > 10*time.Second {
		cc.t.Errorf("time of the loss: got %v, want about %v", at, began)
	}
	findings := fmt.Sprint(first.doctor().Findings)
	if found := substr.InOrder(findings, fmt.Sprintf("%.1f%% ... %s", share, at.Format(time.RFC3339))); found != wantLoss {
		cc.t.Errorf("the doctor reports a loss: got %t, want %t: %s", found, wantLoss, findings)
	}
}
