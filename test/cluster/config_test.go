package clustertest

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/node/nodeerr"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestConfigLimitsAreTheProgramsOwn(t *testing.T) {
	all := jatah.Limit{Name: "all", Rate: jatah.PerDay(100)}
	user := jatah.Limit{Name: "user", Rate: jatah.PerDay(10), Parent: "all"}
	n := testnode.Start(t, jatah.Config{Limits: []jatah.Limit{user, all}})
	if l, ok := n.Lookup("user"); !ok || !l.Take(t.Context(), "k", 10).OK {
		t.Error("a limit that stands before its parent is not in use")
	}
	if _, err := n.Publish(t.Context(), all); !errors.Is(err, nodeerr.ErrDefined) {
		t.Errorf("Publish: got %v, want ErrDefined", err)
	}
	if err := n.SetLimits(all); err != nil || len(n.Limits()) != 1 {
		t.Errorf("SetLimits: %v, and left %v", err, n.Limits())
	}
}

// The state directory also has a smaller published limit of the same name. That limit must not cut the restored key.
func TestConfigLimitsGoOnFromTheStateFile(t *testing.T) {
	cfg := jatah.Config{Node: "n", StateDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)}
	run := func(f func(*jatah.Node)) {
		n := testnode.Start(t, cfg)
		defer n.Close()
		f(n)
	}
	run(func(n *jatah.Node) {
		if _, err := n.Publish(t.Context(), jatah.Limit{Name: "api", Rate: jatah.PerDay(2)}); err != nil {
			t.Fatal(err)
		}
	})
	cfg.Limits = []jatah.Limit{{Name: "api", Rate: jatah.PerDay(10)}}
	for _, want := range []int64{7, 4} {
		run(func(n *jatah.Node) {
			l, _ := n.Lookup("api")
			if d := l.Take(t.Context(), "k", 3); !d.OK || d.Remaining != want {
				t.Errorf("%+v, want %d left", d, want)
			}
		})
	}
}

func TestANodeWithABadLimitNeverBecomesAMember(t *testing.T) {
	good := jatah.Limit{Name: "api", Rate: jatah.PerDay(10)}
	inCluster(t, 1, good, 0, func(cc *checkedCluster) {
		cc.start(2)
		for _, bad := range []jatah.Limit{good, {Name: "no rate"}, {Name: "orphan", Rate: good.Rate, Parent: "none"}} {
			cc.add(1)
			h := cc.hosts[len(cc.hosts)-1]
			cc.tune = func(c *jatah.Config) { c.Limits = []jatah.Limit{good, bad} }
			_, err := h.try()
			var named *nodeerr.LimitError
			expect.Is(cc.t, bad.Name, err, jatah.ErrInvalidLimit)
			if !errors.As(err, &named) || named.Limit != bad.Name {
				cc.t.Errorf("got %v, want a LimitError for %s", err, bad.Name)
			}
			time.Sleep(time.Second)
			if members := cc.hosts[0].node().Inspect().Info().Members; len(members) != 2 {
				cc.t.Errorf("%s: members %+v", bad.Name, members)
			}
		}
	})
}
