package cluster_test

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/checked"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestALossIsReported(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	kill := func(from, to int) func(*checked.Cluster) {
		return func(cc *checked.Cluster) { cc.Kill(nil, cc.Hosts[from:to]...) }
	}
	restart := func(from, to int, after time.Duration) func(*checked.Cluster) {
		return func(cc *checked.Cluster) {
			kill(from, to)(cc)
			time.Sleep(after)
			for _, h := range cc.Hosts[from:to] {
				h.Open()
			}
		}
	}
	roll := func(cc *checked.Cluster) {
		for _, h := range cc.Up() {
			time.Sleep(3 * time.Second)
			h.Leave()
			h.Open()
		}
	}
	cases := []struct {
		name                string
		nodes               int // those after the sixth are instances
		event               func(*checked.Cluster)
		disks, lost, logged bool
	}{
		{name: "all seeds restarted", nodes: 3, event: restart(0, 2, 0), lost: true, logged: true},
		{name: "a rolling restart after a loss", nodes: 5, event: func(cc *checked.Cluster) { kill(3, 5)(cc); roll(cc) },
			lost: true, logged: true},
		{name: "one killed", nodes: 3, event: kill(0, 1)},
		{name: "rolling restart", nodes: 3, event: roll},
		{name: "a majority restarted from files", nodes: 5, disks: true, event: restart(2, 5, 0)},
		{name: "two return late with files", nodes: 6, disks: true, event: restart(4, 6, 5*time.Second), logged: true},
		{name: "two killed", nodes: 6, event: kill(4, 6), lost: true, logged: true},
		{name: "two restarted", nodes: 6, event: restart(0, 2, 0), lost: true, logged: true},
		{name: "a majority restarted", nodes: 5, event: restart(2, 5, 0), lost: true, logged: true},
		{name: "one of two killed", nodes: 2, event: kill(0, 1)},
		{name: "instances killed", nodes: 8, event: kill(6, 8)},
		{name: "scaling", nodes: 3, event: func(cc *checked.Cluster) {
			cc.Add(2)
			cc.Hosts[3].Open()
			cc.Hosts[4].Open()
			cc.WaitTogether(time.Minute, 5)
			cc.Hosts[1].Leave()
			cc.Hosts[2].Leave()
		}},
		{name: "all restarted from files", nodes: 3, disks: true, event: restart(0, 3, 0)},
	}
	for _, tt := range scale.Rows(1, cases...) {
		t.Run(tt.name, func(t *testing.T) {
			if tt.nodes == 2 {
				testnode.NeedUDP(t, "one of two nodes needs proof of the crash")
			}
			dir := t.TempDir()
			checked.Run(t, limittest.Daily, 0, func(cc *checked.Cluster) {
				var log testlog.Log
				cc.Tune = func(c *testnode.Config) {
					c.Logger = log.Logger()
					if c.Node > "n6" {
						c.Join, c.Servers = nil, testnode.Addrs(6)
					}
					if tt.disks {
						c.StateDir = filepath.Join(dir, c.Node)
					}
				}
				cc.Start(tt.nodes)
				cc.Keys = keyOfEachPartition(cc.Hosts[0].Node())
				for _, key := range cc.Keys {
					cc.Hosts[0].Limiter().Take(cc.T.Context(), key, 10)
				}
				time.Sleep(2 * time.Second)
				began := time.Now()
				tt.event(cc)
				time.Sleep(10 * time.Second)
				checkLoss(cc, tt.lost, began)
				if got := log.Count(slog.LevelError) > 0; got != tt.logged {
					cc.T.Errorf("logged an error: got %t, want %t: %v", got, tt.logged, log.Find(slog.LevelError))
				}
			})
		})
	}
}

func keyOfEachPartition(n *jatah.Node) []string {
	keys := make([]string, testnode.Internal(n).Engine().Ring().Partitions)
	for i := range 20 * len(keys) {
		key := fmt.Sprint(i)
		keys[limittest.PartitionOf(n, limittest.Daily.Name, key)] = key
	}
	return keys
}

// checkLoss compares the reported loss with the keys that have no usage.
func checkLoss(cc *checked.Cluster, wantLoss bool, began time.Time) {
	first := cc.Up()[0]
	want := 0
	for _, key := range cc.Keys {
		st := limittest.Peek(cc.T, first.Limiter(), key)
		if st.Spent == 0 {
			want++
		}
	}
	var loss inspect.Loss
	for _, h := range cc.Up() {
		loss = loss.Plus(h.Node().Inspect().Info().Loss)
	}
	expect.Equal(cc.T, "lost partitions", loss.Partitions, want)
	share := 100 * float64(want) / float64(len(cc.Keys))
	at := time.Unix(0, loss.At).UTC()
	if wantLoss && at.Sub(began).Abs() > 10*time.Second {
		cc.T.Errorf("time of the loss: got %v, want about %v", at, began)
	}
	findings := fmt.Sprint(diagnosisAt(cc.T, first.Node()).Findings)
	if found := expect.InOrder(findings, fmt.Sprintf("%.1f%% ... %s", share, at.Format(time.RFC3339))); found != wantLoss {
		cc.T.Errorf("the doctor reports a loss: got %t, want %t: %s", found, wantLoss, findings)
	}
}
