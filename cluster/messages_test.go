package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestCallsRunOnceUnderLoss(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, _ := w.three()
		w.set(simnet.Conditions{Loss: 0.2, Duplicate: 0.1, DelayMin: time.Millisecond, DelayMax: 5 * time.Millisecond})
		for i := range 500 {
			req := fmt.Sprint("call ", i)
			got, err := n1.Call(w.timeout(5*time.Second), "n2", []byte(req))
			if err != nil || string(got) != "re "+req {
				t.Fatalf("call %d: %q, %v", i, got, err)
			}
		}
		n2.ranOnce(t, 500)
		s := n2.Stats()
		if n1.Stats().resends == 0 || s.duplicates == 0 {
			t.Errorf("nothing was lost: %+v", s)
		}
	})
}

func TestCallErrors(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, _, _ := w.three()
		call := func(ctx context.Context, to string) error {
			_, err := n1.Call(ctx, to, []byte("fail me"))
			return err
		}
		expect.ErrorSays(t, "failing handler", call(t.Context(), "n2"), ErrRemote, "refused: me")
		expect.Equal(t, "call to an unknown name", call(t.Context(), "n7"), errUnknownMember)
		expect.Equal(t, "call to itself", call(t.Context(), "n1"), errUnknownMember)
		w.net.Isolate(at(3))
		began := time.Now()
		expect.Equal(t, "call to an isolated member", call(w.timeout(50*time.Millisecond), "n3"), context.DeadlineExceeded)
		expect.Equal(t, "time of that call", time.Since(began), 50*time.Millisecond)
		expect.Equal(t, "call that lasts until the member is lost", call(t.Context(), "n3"), errUnknownMember)
		expect.Equal(t, "large message", n1.Send("n2", make([]byte, n1.MaxMessage()+1)), errTooLarge)
		_ = n1.Close()
		expect.Equal(t, "call after Close", call(t.Context(), "n2"), ErrClosed)
	})
}

func TestBigMessagesGoOverStreams(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, _, _ := w.three()
		w.set(simnet.Conditions{Loss: 0.05, DelayMin: time.Millisecond, DelayMax: 3 * time.Millisecond})
		ctx := w.timeout(20 * time.Second)
		big := bytes.Repeat([]byte("x"), 1<<20)
		if got, err := n1.Call(ctx, "n2", big); err != nil || len(got) != len(big)+3 {
			t.Errorf("big request: %d bytes, %v", len(got), err)
		}
		if got, err := n1.Call(ctx, "n2", []byte("big answer")); err != nil || len(got) != 100000 {
			t.Errorf("big response: %d bytes, %v", len(got), err)
		}
		for _, size := range []int{0, 10, n1.MaxMessage(), n1.MaxMessage() + 1, 5 << 20} {
			if r := <-n1.request("n2", strings.Repeat("x", size)); r.err != nil || len(r.reply) != size {
				t.Errorf("request of %d: %d bytes, %v", size, len(r.reply), r.err)
			}
		}
		expect.Equal(t, "too large", n1.Request("n2", make([]byte, maxTransfer+1), nil), errTooLarge)
	})
}

// A call survives a network partition that its caller does not detect, and still runs once.
func TestCallRunsOnceAcrossANetworkPartition(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.noRelays = true
		n1, n2, _ := w.three()
		w.net.Cut(at(2), at(1)) // requests arrive, responses do not
		done := make(chan error, 1)
		ctx := w.timeout(3 * time.Minute)
		go func() {
			_, err := n1.Call(ctx, "n2", []byte("once"))
			done <- err
		}()
		time.Sleep(2 * time.Minute)
		w.net.Heal()
		expect.Equal(t, "error of the call", <-done, context.DeadlineExceeded)
		n2.ranOnce(t, 1)
	})
}

// A request is retransmitted while its handler runs, and after memberlist has temporarily dropped its sender.
func TestRequestRunsOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, _ := w.three()
		again := func(body string) {
			n2.receive(newPacket(n1.inc, n2.inc, frame{kindCall, 1000, []byte(body)}).Bytes())
		}
		again("slow x")
		again("slow x")
		time.Sleep(time.Second)
		again("slow x")

		n2.ranOnce(t, 1)

		n2.Cluster.mu.Lock()
		sender := n2.peers[process(n1.inc)].node
		n2.Cluster.mu.Unlock()
		sender.Meta = (&delegate{n1.Cluster}).NodeMeta(512)
		(&delegate{n2.Cluster}).NotifyLeave(&sender)
		time.Sleep(time.Millisecond)
		(&delegate{n2.Cluster}).NotifyJoin(&sender)
		time.Sleep(time.Millisecond)
		again("slow x")
		time.Sleep(time.Second)
		n2.ranOnce(t, 1)
	})
}

func TestQueuedMessagesShareAPacket(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, _, _ := w.three()
		for name, release := range map[string]func(){
			"Flush": n1.Flush,
			"Send":  func() { _ = n1.Send("n2", []byte("now")) },
		} {
			time.Sleep(time.Second)
			synctest.Wait()
			before := n1.Stats()
			answered := make(chan struct{})
			err := errors.Join(
				n1.QueueSend("n2", []byte("message")),
				n1.QueueRequest("n2", []byte("request"), func([]byte, error) { close(answered) }),
			)
			if err != nil || n1.Stats().PacketsOut != before.PacketsOut {
				t.Fatalf("the messages did not wait for %s: %v", name, err)
			}
			release()
			if got := n1.Stats().PacketsOut - before.PacketsOut; got != 1 {
				t.Errorf("%s sent %d packets, want 1", name, got)
			}
			<-answered
			expect.Equal(t, "retransmissions after "+name, n1.Stats().resends, before.resends)
		}
	})
}
