package rpc

import (
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// churn lets so many other processes come and go.
func (n *node) churn(processes int) {
	for i := range processes {
		n.list(n.Open(PeerConfig{Name: "other", Incarnation: uint64(i+1) << 32, Path: nowhere{}}))
	}
	n.list()
}

func (n *node) openSessions() int {
	n.sessions.mu.Lock()
	defer n.sessions.mu.Unlock()
	return len(n.sessions.peers)
}

func TestRecordedRequestsNeverRunAgain(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2 := w.pair()
		for _, size := range []int{10, 5000, 2 * maxFragmented} {
			<-n1.request("n2", strings.Repeat("x", size))
		}
		_, _ = n1.peer("n2").Call(t.Context(), []byte("call"))
		n2.ranOnce(t, 4)

		for _, away := range []time.Duration{0, 10 * time.Second, time.Minute} {
			n2.churn(1000)
			time.Sleep(away)
			n2.meet(n1) // as replayed gossip makes it do
			n1.replayTo(n2)
			n2.ranOnce(t, 4)
		}
		expect.InRange(t, "requests of an ended session", n2.Stats().DropStale, 4, 10)

		restarted := w.start(3) // its session numbers begin anew
		restarted.meet(n1)
		n1.replayTo(restarted)
		restarted.ranOnce(t, 0)
	})
}

// The request runs, but its response is lost, and then the receiver ends the session.
func TestARequestThatMayHaveRunFailsWithItsSession(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2 := w.pair()
		w.net.Cut(at(2), at(1))
		done := n1.request("n2", "first")
		time.Sleep(time.Second)
		n2.list()
		for range retainSweeps + 1 {
			n2.sweep()
		}
		n2.meet(n1)
		w.net.Heal()
		expect.Equal(t, "error", (<-done).err, errSessionEnded)
		n2.ranOnce(t, 1)

		n2.mu.Lock()
		old := n2.sent[0]
		n2.mu.Unlock()
		n1.Receive(old) // it states the old number
		expect.Equal(t, "reply in the new session", (<-n1.request("n2", "second")).reply, "second")
	})
}

func TestOnlyTheFirstRequestBetweenTwoProcessesPaysARoundTrip(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		const trip = 2 * time.Millisecond
		w.set(simnet.Conditions{DelayMin: trip / 2, DelayMax: trip / 2})
		n1, n2 := w.start(1), w.start(2)
		n1.meet(n2)
		n2.meet(n1)
		expect.Equal(t, "time of the first request", (<-n1.request("n2", "a")).took, 2*trip)
		time.Sleep(time.Hour)
		expect.Equal(t, "time in the other direction", (<-n2.request("n1", "b")).took, trip)
		expect.Equal(t, "time of the next request", (<-n1.request("n2", "c")).took, trip)
	})
}

func TestSessionsOfAbsentProcessesAreBounded(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n := w.start(1)
		n.churn(3 * maxAbsent)
		time.Sleep(3 * sweepInterval)
		expect.Equal(t, "sessions after a few seconds", n.openSessions(), maxAbsent)
		time.Sleep(requestTimeout)
		expect.Equal(t, "sessions later", n.openSessions(), 0)
	})
}
