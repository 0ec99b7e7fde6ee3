package cluster_test

import (
	"context"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// closeScene has the node whose Close a test observes. That node runs on host 9, and the others on the first hosts.
type closeScene struct {
	*testing.T
	cfg     testnode.Config
	others  *testnode.Cluster
	node    *jatah.Node
	timeout time.Duration // of the handoff
}

const closingHost = 9

var closeLimit = jatah.Limit{Name: "api", Rate: jatah.PerDay(100)}

func (s *closeScene) alone() { s.node = testnode.Start(s.T, s.cfg) }

func (s *closeScene) peerOf(others int) {
	s.startOthers(others)
	s.cfg.Join = testnode.Addrs(others)
	s.embed()
}

func (s *closeScene) instance() {
	s.startOthers(3)
	s.cfg.Servers = testnode.Addrs(3)
	s.embed()
}

func (s *closeScene) startOthers(count int) {
	s.others = testnode.NewCluster(s.T, 1)
	s.others.SetDelay(time.Millisecond, time.Millisecond)
	s.others.Grow(count, testnode.Config{Join: testnode.Addrs(1), Limits: []jatah.Limit{closeLimit}})
}

func (s *closeScene) embed() {
	s.node = s.others.Embed(closingHost, s.cfg)
	time.Sleep(5 * time.Second)
	s.use()
}

func (s *closeScene) use() { s.others.Route("api", closingHost).Send("user-%d", 20, 0) }

func (s *closeScene) isolate() {
	s.others.Isolate(closingHost)
	time.Sleep(5 * time.Second)
	s.use()
}

func TestCloseLogsWhatHasBecomeOfTheCounts(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	const (
		info, warn = slog.LevelInfo, slog.LevelWarn
		handedOver = "handed the counts over"
		saved      = "and saved the counts"
		discarded  = "discarded the counts"
		incomplete = "before all counts were handed over"
		outside    = "discarded what the fallback has counted"
	)
	lastPeer := func(s *closeScene) {
		s.peerOf(1)
		s.others.Node(1).Close()
	}
	for name, c := range map[string]struct {
		hasState bool
		prepare  func(*closeScene)
		level    slog.Level
		want     string
		fails    bool
	}{
		"alone":                {false, (*closeScene).alone, info, discarded, false},
		"alone with state":     {true, (*closeScene).alone, info, saved, false},
		"last peer":            {false, lastPeer, info, discarded, false},
		"last peer with state": {true, lastPeer, info, saved, false},
		"peer":                 {false, func(s *closeScene) { s.peerOf(2) }, info, handedOver, false},
		"peer with state":      {true, func(s *closeScene) { s.peerOf(2) }, info, handedOver, false},
		"instance":             {false, (*closeScene).instance, info, "left the counts with the servers", false},
		"peer with mode split": {false, func(s *closeScene) {
			s.cfg.Limits = append(s.cfg.Limits, jatah.Limit{Name: "split", Rate: jatah.PerMinute(90), Mode: jatah.Split})
			s.peerOf(2)
		}, info, "in mode split", false},
		"state cannot be written": {true, func(s *closeScene) {
			s.alone()
			os.RemoveAll(s.cfg.StateDir)
		}, warn, "could not save", true},
		"handoff times out": {false, func(s *closeScene) {
			s.peerOf(2)
			s.timeout = time.Millisecond
		}, warn, incomplete, false},
		"isolated peer": {false, func(s *closeScene) {
			s.peerOf(2)
			s.isolate()
		}, warn, incomplete, false},
		"isolated instance": {false, func(s *closeScene) {
			s.instance()
			s.isolate()
		}, warn, "discarded the usage", false},
		// The silent peer owns no keys anymore, but gossip still lists it, so the notice of the leave times out.
		"another peer is silent": {false, func(s *closeScene) {
			s.peerOf(3)
			s.others.Isolate(3)
			time.Sleep(2 * time.Second)
		}, info, handedOver, false},
		"peer that never joined": {true, func(s *closeScene) {
			s.startOthers(0)
			s.cfg.Join, s.cfg.Expect = testnode.Addrs(3), 3
			s.embed()
		}, info, saved, false},
		"server that never joined": {true, func(s *closeScene) {
			s.startOthers(0)
			s.cfg.Join, s.cfg.Expect = testnode.Addrs(3), 3
			s.node = s.others.Open(closingHost, s.cfg)
		}, info, "no counts to hand over", false},
		"peer that stands aside": {false, func(s *closeScene) {
			s.peerOf(2)
			s.isolate()
			time.Sleep(35 * time.Second)
			s.others.Start(3, testnode.Config{Node: s.cfg.Node, Join: s.cfg.Join, Limits: s.cfg.Limits})
			s.others.Net.Heal()
			time.Sleep(10 * time.Second)
			s.use()
		}, warn, outside, false},
	} {
		if isPlain := !strings.Contains(name, " "); !isPlain && scale.Pick(!scale.Race, false) {
			continue // the default scale has one row for each kind of node
		}
		simulateCase(t, name, func(t *testing.T) {
			var log testlog.Log
			s := &closeScene{T: t, timeout: 5 * time.Second,
				cfg: testnode.Config{Node: "app", Logger: log.Logger(), Limits: []jatah.Limit{closeLimit}}}
			if c.hasState {
				s.cfg.StateDir = t.TempDir()
			}
			c.prepare(s)
			ctx, cancel := context.WithTimeout(t.Context(), s.timeout)
			defer cancel()
			if err := testnode.Internal(s.node).Shutdown(ctx); (err != nil) != c.fails {
				t.Errorf("the error is %v, want one: %v", err, c.fails)
			}
			s.node.Close() // logs nothing more

			lines := 0
			for _, level := range []slog.Level{info, warn, slog.LevelError} {
				for _, r := range log.Find(level) {
					if !strings.HasPrefix(r.Message, "closed") {
						continue
					}
					lines++
					if level != c.level || !strings.Contains(r.Message, c.want) {
						t.Errorf("got %v %q, want %v with %q, in\n%s", level, r.Message, c.level, c.want, &log)
					}
				}
			}
			expect.Equal(t, "lines of Close", lines, 1)
			if name == "another peer is silent" {
				expect.Equal(t, "lines that name the silent peer", log.Count(info, "not_notified"), 1)
			}
		})
	}
}
