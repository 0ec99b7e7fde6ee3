package cluster

import (
	"log/slog"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
)

func TestAnInstanceWarnsOfServersThatHaveNotJoined(t *testing.T) {
	scale.SkipIfQuick(t)
	inBubble(t, func(t *testing.T, w *world) {
		w.start(1, w.joining("n1"))
		n2 := w.start(2, w.joining("n2"))
		var log testlog.Log
		cfg := w.dialing(3, 2, 1)
		cfg.Logger = log.Logger()
		s3 := w.start(3, cfg)
		time.Sleep(30 * time.Second)
		expect.Equal(t, "warnings", log.Count(slog.LevelWarn), 1)
		w.wantMembers("n1 s3", s3)
		w.wantMembers("n2", n2)

		dialsAfter := func(d time.Duration) int {
			time.Sleep(d)
			b := s3.balancer()
			b.mu.Lock()
			defer b.mu.Unlock()
			return b.dials
		}
		before := dialsAfter(10 * time.Minute)
		expect.InRange(t, "dials in six minutes", dialsAfter(6*time.Minute)-before, 1, 9)
	})
}

func TestOrdinaryChangesAreNoSecondCluster(t *testing.T) {
	// Each change returns when the survey is to meet the process at host 3.
	for name, change := range map[string]func(w *world, n3 *node){
		"none":        func(*world, *node) {},
		"a slow stop": func(w *world, n3 *node) { n3.Leave(w.t.Context()) },
		"a partition": func(w *world, n3 *node) {
			for _, other := range []int{1, 2} {
				w.net.Cut(at(3), at(other))
				w.net.Cut(at(other), at(3))
			}
			w.awaitMembers(time.Minute, "n3 s4", n3)
		},
		"a restart": func(w *world, n3 *node) {
			w.crash(n3)
			w.start(3, w.config("n3"))
		},
		"a replacement that is slow to join": func(w *world, n3 *node) {
			n3.Leave(w.t.Context())
			n3.Close()
			dns := &slowDNS{}
			dns.seconds.Store(15)
			w.start(3, Config{Name: "n5", Join: []string{"jatah"}, Resolver: dns, Logger: quiet()})
		},
	} {
		inBubble(t, func(t *testing.T, w *world) {
			_, _, n3 := w.three()
			var log testlog.Log
			s4 := w.start(4, Config{Name: "s4", Servers: []string{at(1), at(2), at(3)}, Logger: log.Logger()})
			change(w, n3)
			time.Sleep(time.Second)
			s4.dialer.survey(2)
			s4.Cluster.mu.Lock()
			defer s4.Cluster.mu.Unlock()
			if _, warned := s4.warned.seen["two clusters"]; warned {
				t.Errorf("%s: %s", name, &log)
			}
		})
	}
}
