package cluster

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
)

// backlogged delays datagrams but not streams. So does an overloaded node, because its datagrams share one queue, while
// each stream has a goroutine.
type backlogged struct {
	*simnet.Transport
	delay time.Duration
}

func (b backlogged) WriteToAddress(packet []byte, to memberlist.Address) (time.Time, error) {
	packet = slices.Clone(packet)
	time.AfterFunc(b.delay, func() { _, _ = b.Transport.WriteToAddress(packet, to) })
	return time.Now(), nil
}

// startAtOnce starts nodes that all have each other as seeds.
func (w *world) startAtOnce(size int, log *testlog.Log, transport func(i int) memberlist.Transport) []*node {
	var seeds []string
	for i := range size {
		seeds = append(seeds, at(i+1))
	}
	nodes := make([]*node, size)
	var starts sync.WaitGroup
	for i := range nodes {
		cfg := w.joining(fmt.Sprint("n", i+1), seeds...)
		cfg.Transport, cfg.Logger = transport(i+1), log.Logger()
		starts.Go(func() {
			var err error
			nodes[i], err = w.try(i+1, cfg)
			expect.Is(w.t, "start of "+cfg.Name, err, nil)
		})
	}
	starts.Wait()
	if w.t.Failed() {
		w.t.FailNow()
	}
	return nodes
}

func TestOverloadedNodesThatStartTogetherKeepUDP(t *testing.T) {
	scale.SkipIfQuick(t)
	inBubble(t, func(t *testing.T, w *world) {
		w.set(simnet.Conditions{DelayMin: 150 * time.Millisecond, DelayMax: 150 * time.Millisecond})
		var log testlog.Log
		nodes := w.startAtOnce(6, &log, func(i int) memberlist.Transport {
			return backlogged{w.transport(i), time.Duration(i) * 125 * time.Millisecond}
		})
		time.Sleep(10 * time.Second)
		w.awaitEachOther(time.Minute, nodes)
		expect.Equal(t, "tunnels", log.Count(slog.LevelInfo, "member", "address"), 0)
	})
}

// Streams may be as slow as in an overloaded cluster, but nothing shows that UDP works, so no test waits for it.
func TestNodesWithoutUDPGetTheirTunnelsAtOnce(t *testing.T) {
	scale.SkipIfQuick(t)
	for delay, limit := range map[time.Duration]time.Duration{
		300 * time.Microsecond: 450 * time.Millisecond,
		100 * time.Millisecond: 3 * time.Second,
	} {
		inBubble(t, func(t *testing.T, w *world) {
			w.set(simnet.Conditions{DelayMin: delay, DelayMax: delay})
			began := time.Now()
			nodes := w.startAtOnce(4, new(testlog.Log), func(i int) memberlist.Transport {
				return proxied{w.transport(i), new(proxy)}
			})
			w.within(limit-time.Since(began), "all tunnels", func() bool { return allTunneled(nodes) })
		})
	}
}

func allTunneled(nodes []*node) bool {
	return !slices.ContainsFunc(nodes, func(n *node) bool { return len(n.Tunnels()) < len(nodes)-1 })
}

// The first tunnels deliver overdue requests, some of them twice. That is no overload, and must not delay the others.
func TestALossOfUDPIsFoundOnAllLinksAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		p := new(proxy)
		p.udp.Store(true)
		nodes := w.startAtOnce(4, new(testlog.Log), func(i int) memberlist.Transport { return proxied{w.transport(i), p} })
		time.Sleep(2 * time.Second)
		p.udp.Store(false)
		for i, n := range nodes {
			for _, other := range nodes[i+1:] {
				for range 20 {
					n.request(other.cfg.Name, "echo")
				}
			}
			time.Sleep(300 * time.Millisecond)
		}
		expect.Equal(t, "all links have a tunnel", allTunneled(nodes), true)
	})
}

// The engine asks about each member that is late, ten times a second.
func TestAnOverloadedMemberIsNotProbedWhileItsPacketsArrive(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		nodes, _ := w.logged(2)
		n1, n2 := nodes[0], nodes[1]
		w.set(simnet.Conditions{DelayMin: 140 * time.Millisecond, DelayMax: 140 * time.Millisecond})
		suspect := func(times int) (dials uint64) {
			before := w.net.LinkStats(at(1), at(2)).Dials
			for range times {
				n1.request("n2", "echo")
				go n1.findsDead(t, n2)
				time.Sleep(100 * time.Millisecond)
			}
			return w.net.LinkStats(at(1), at(2)).Dials - before
		}
		suspect(10)
		expect.InRange(t, "connections for 20 suspicions", suspect(20), 0, 5)
		w.crash(n2)
		w.within(time.Second, "proof of death", func() bool { return n1.findsDead(t, n2) })
	})
}

// n1 keeps getting late responses from n3, which must not hide for ever that its link to n2 has failed.
func TestAFailedLinkIsFoundBesideASlowOne(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, filter := w.filtered(1, new(testlog.Log), nil)
		n2, _ := w.filtered(2, new(testlog.Log), nil)
		w.filtered(3, new(testlog.Log), nil)
		time.Sleep(5 * time.Second)
		slow := simnet.Conditions{DelayMin: 150 * time.Millisecond, DelayMax: 150 * time.Millisecond}
		expect.Is(t, "SetLink", w.net.SetLink(at(1), at(3), slow), nil)
		expect.Is(t, "SetLink", w.net.SetLink(at(3), at(1), slow), nil)
		filter.drop.Store(new(func(to string, size int) bool { return to == at(2) && size >= 1400 }))
		w.within(25*time.Second, "a tunnel", func() bool {
			n1.request("n3", "echo")
			n1.request("n2", string(make([]byte, n1.MaxMessage()-1)))
			return n1.hasTunnel(n2)
		})
	})
}

func TestASlowSeedIsNotFloodedWithProbes(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.start(1, w.joining("n1"))
		w.net.Pause(at(1))
		time.AfterFunc(1950*time.Millisecond, func() {
			expect.InRange(t, "connections in two seconds", w.net.LinkStats(at(2), at(1)).Dials, 1, 2)
			w.net.Resume(at(1))
		})
		w.wantMembers("n1 n2", w.start(2, w.joining("n2", at(1))))
	})
}
