package clustertest

import (
	"bytes"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// wiretap keeps the encrypted datagrams that a node sends, by their destination.
type wiretap struct {
	*simnet.Transport
	mu       sync.Mutex
	recorded map[string][][]byte // nil: it has stopped
}

func (w *wiretap) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	w.mu.Lock()
	if w.recorded != nil {
		w.recorded[to.Addr] = append(w.recorded[to.Addr], bytes.Clone(b))
	}
	w.mu.Unlock()
	return w.Transport.WriteToAddress(b, to)
}

func (w *wiretap) stop() (recorded map[string][][]byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	recorded, w.recorded = w.recorded, nil
	return recorded
}

// The recording has the gossip that announces the instance, so it seems to return. Its take and its reset follow.
func TestRecordedRequestsDoNotRunAfterTheirSenderHasLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := jatah.Config{Secret: bytes.Repeat([]byte("s"), 32),
			Limits: []jatah.Limit{{Name: "daily", Algorithm: jatah.FixedWindow, Rate: jatah.PerDay(100)}}}
		c := testnode.StartCluster(t, 3, cfg)
		tap := &wiretap{Transport: testnode.Transport(t, c.Net, testnode.Addr(4)), recorded: map[string][][]byte{}}
		cfg.Node, cfg.Stateless, cfg.Join, cfg.Transport = "n4", true, []string{testnode.Addr(1)}, tap
		instance := testnode.Start(t, cfg)
		time.Sleep(2 * time.Second)
		limiterAt(instance, "daily").Take(t.Context(), "victim", 30)
		expect.Equal(t, "error of the reset", limiterAt(instance, "daily").Reset(t.Context(), "abuser"), nil)
		recorded := tap.stop()
		expect.Equal(t, "servers with recorded packets", len(recorded), 3)
		_ = instance.Close()
		daily := limiterAt(c.Node(1), "daily")
		daily.Take(t.Context(), "abuser", 100)

		attacker := testnode.Transport(t, c.Net, testnode.Addr(9))
		defer attacker.Shutdown()
		time.Sleep(2 * time.Minute) // gossip forgets the instance
		cfg.Node, cfg.Transport = "", nil
		c.Start(5, cfg) // its successor
		for to, packets := range recorded {
			for _, packet := range packets {
				_, _ = attacker.WriteTo(packet, to)
				time.Sleep(time.Millisecond)
			}
		}
		time.Sleep(time.Second)
		expect.Equal(t, "usage", []int64{peek(t, daily, "victim").Spent, peek(t, daily, "abuser").Spent}, []int64{30, 100})
	})
}
