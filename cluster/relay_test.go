package cluster

import (
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah/cluster/internal/datagram"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
)

// withoutRelays is a transport that loses the unencrypted datagrams on their way to a relay.
type withoutRelays struct{ *simnet.Transport }

func (t withoutRelays) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	if datagram.HasMagic(b) {
		codec, _ := datagram.New(string(b[2:2+b[1]]), nil) // the label follows its length
		const toRelay = 1                                  // the first byte of such a packet
		if b[codec.HeaderSize()] == toRelay {
			return time.Now(), nil
		}
	}
	return t.Transport.WriteToAddress(b, to)
}

// logged starts the nodes n1 to n<size>, which write to one log.
func (w *world) logged(size int) (nodes []*node, log *testlog.Log) {
	log = new(testlog.Log)
	for i := 1; i <= size; i++ {
		cfg := w.secured(fmt.Sprint("n", i), secret('a', 16))
		cfg.Logger = log.Logger()
		nodes = append(nodes, w.start(i, cfg))
	}
	time.Sleep(5 * time.Second)
	return nodes, log
}

// relayName returns the name of the node that relays the packets from n to a member, or "".
func (n *node) relayName(to string) string {
	members := n.snap.Load().byName
	relay := members[to].rpc.Relay()
	if relay == nil {
		return ""
	}
	for name, p := range members {
		if p.rpc == relay {
			return name
		}
	}
	return "a node that is no member"
}

// mustEcho sends requests whose bodies and responses need a packet, fragments and a stream.
func (n *node) mustEcho(t *testing.T, to string) {
	t.Helper()
	for _, size := range []int{10, n.MaxMessage(), 5000, 256 << 10} {
		body := fmt.Sprintf("echo %d ", time.Now().UnixNano())
		body += strings.Repeat("x", max(0, size-len(body)))
		if r := <-n.request(to, body); r.err != nil || r.took > 20*time.Millisecond {
			t.Errorf("%d bytes to %s: %v after %v", size, to, r.err, r.took)
		}
	}
}

func TestAFailedLinkIsRelayedUntilItHeals(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	for name, cuts := range map[string][][2]int{
		"requests":  {{1, 2}},
		"responses": {{2, 1}},
		"both":      {{1, 2}, {2, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				nodes, log := w.logged(3)
				n1, n2 := nodes[0], nodes[1]
				for _, cut := range cuts {
					w.net.Cut(at(cut[0]), at(cut[1]))
				}
				if r := <-n1.request("n2", "first"); r.err != nil || r.took > 4*time.Second {
					t.Fatalf("the first request: %+v", r)
				}
				time.Sleep(time.Minute) // the route outlasts idle time
				n1.mustEcho(t, "n2")
				n2.ranOnce(t, 5)
				if reach, _ := n1.CheckLink(t.Context(), "n2"); reach != (LinkStatus{}) {
					t.Errorf("the relay hides the failure from CheckLink: %+v", reach)
				}

				w.net.Heal()
				time.Sleep(10 * time.Second)
				for _, to := range []string{"member=n1", "member=n2"} {
					if log.Count(slog.LevelWarn, to, "relay=n3") != 1 || log.Count(slog.LevelInfo, to) != 1 {
						t.Errorf("want one start and one end with %s:\n%s", to, log)
					}
				}
				expect.Equal(t, "relays of the healed link", n1.relayName("n2")+n2.relayName("n1"), "")
				expect.Equal(t, "warnings about relays", log.Count(slog.LevelWarn, "relay"), 2)
			})
		})
	}
}

// Over the direction that works, each packet also arrives directly. The second responses must not look like overload,
// which would keep the requests that the failure has lost from being retransmitted.
func TestLostRequestsFollowSoonAfterTheRelay(t *testing.T) {
	for name, cut := range map[string][2]int{"requests": {1, 2}, "responses": {2, 1}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				nodes, _ := w.logged(3)
				n1 := nodes[0]
				w.net.Cut(at(cut[0]), at(cut[1]))
				var results []<-chan result
				for i := range 20 { // more than the budget of retransmissions
					results = append(results, n1.request("n2", fmt.Sprint("request ", i)))
				}
				var longest time.Duration
				for _, r := range results {
					longest = max(longest, (<-r).took)
				}
				expect.InRange(t, "the longest request", longest, time.Second, 5*time.Second)
			})
		})
	}
}

func TestAFailedRelayIsReplaced(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		nodes, _ := w.logged(4)
		w.net.Cut(at(1), at(2))
		<-nodes[0].request("n2", "first")
		relay := map[string]int{"n3": 3, "n4": 4}[nodes[0].relayName("n2")]
		w.net.Isolate(at(relay))
		if r := <-nodes[0].request("n2", "second"); r.err != nil || r.took > 5*time.Second {
			t.Fatalf("after the relay has failed: %+v", r)
		}
		nodes[0].mustEcho(t, "n2")
	})
}

// A stalled member looks like a failed link at first. It costs a ping in each check, and its messages are not relayed.
func TestAStalledMemberIsNotRelayed(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		const stall = 3 * time.Second
		nodes, log := w.logged(3)
		w.net.Pause(at(2))
		before := nodes[2].Stats().PacketsIn
		var done atomic.Int32
		for range 100 {
			_ = nodes[0].Request("n2", []byte("echo"), func([]byte, error) { done.Add(1) })
		}
		time.Sleep(stall)
		const routeCheckInterval = 200 * time.Millisecond
		const others = 10 // digests and pulls of the register
		expect.InRange(t, "packets at the third member", nodes[2].Stats().PacketsIn-before, 0,
			int64(stall/routeCheckInterval)+others)
		w.net.Resume(at(2))
		time.Sleep(10 * time.Second)
		if done.Load() != 100 || log.Count(slog.LevelWarn, "relay") > 0 {
			t.Errorf("%d requests have ended, and the log has:\n%s", done.Load(), log)
		}
	})
}
