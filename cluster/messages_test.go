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
)

func TestCallsRunOnceUnderLoss(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, _ := w.three()
		w.set(simnet.Conditions{Loss: 0.2, Duplicate: 0.1, DelayMin: time.Millisecond, DelayMax: 5 * time.Millisecond})
		for i := range 500 {
			req := fmt.Sprint("call ", i)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			got, err := n1.Call(ctx, "n2", []byte(req))
			cancel()
			if err != nil || string(got) != "re "+req {
				t.Fatalf("call %d: %q, %v", i, got, err)
			}
		}
		n2.mu.Lock()
		defer n2.mu.Unlock()
		for req, times := range n2.executed {
			if times != 1 {
				t.Errorf("%q was executed %d times", req, times)
			}
		}
		s := n2.Stats()
		if n1.Stats().Resends == 0 || s.Duplicates == 0 {
			t.Errorf("nothing was lost: %+v", s)
		}
	})
}

func TestCallErrors(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, n3 := w.three()
		if _, err := n1.Call(t.Context(), "n2", []byte("fail me")); !errors.Is(err, ErrRemote) ||
			!strings.Contains(err.Error(), "refused: me") {
			t.Errorf("handler's error: %v", err)
		}
		for _, to := range []string{"n7", "n1"} {
			if _, err := n1.Call(t.Context(), to, nil); !errors.Is(err, ErrUnknownMember) {
				t.Errorf("call to %s: %v", to, err)
			}
		}
		w.net.Isolate(at(3))
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		began := time.Now()
		if _, err := n1.Call(ctx, "n3", nil); !errors.Is(err, context.DeadlineExceeded) ||
			time.Since(began) != 50*time.Millisecond {
			t.Errorf("unresponsive member: %v after %v", err, time.Since(began))
		}
		if _, err := n1.Call(t.Context(), "n3", nil); !errors.Is(err, ErrUnknownMember) { // until it is lost
			t.Errorf("lost member: %v", err)
		}
		if err := n1.Send("n2", make([]byte, n1.MaxMessage()+1)); !errors.Is(err, ErrTooLarge) {
			t.Errorf("large message: %v", err)
		}
		_ = n1.Close()
		if _, err := n1.Call(t.Context(), "n2", nil); !errors.Is(err, ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
		_, _ = n2, n3
	})
}

func TestBigMessagesGoOverStreams(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, _, _ := w.three()
		w.set(simnet.Conditions{Loss: 0.05, DelayMin: time.Millisecond, DelayMax: 3 * time.Millisecond})
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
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
		if err := n1.Request("n2", make([]byte, MaxTransfer+1), nil); !errors.Is(err, ErrTooLarge) {
			t.Errorf("too large: %v", err)
		}
	})
}

// A call survives a network partition that its caller does not detect, and still runs once.
func TestCallRunsOnceAcrossANetworkPartition(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.noRelays = true
		n1, n2, _ := w.three()
		w.net.Cut(at(2), at(1)) // requests arrive, responses do not
		done := make(chan error, 1)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		go func() {
			_, err := n1.Call(ctx, "n2", []byte("once"))
			done <- err
		}()
		time.Sleep(2 * time.Minute)
		w.net.Heal()
		err := <-done
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the test shows nothing, because the call has ended with %v", err)
		}
		n2.mu.Lock()
		defer n2.mu.Unlock()
		if n2.executed["once"] != 1 {
			t.Errorf("executed %d times; the call's error: %v", n2.executed["once"], err)
		}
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

		n2.mu.Lock()
		if n2.executed["slow x"] != 1 {
			t.Errorf("executed %d times", n2.executed["slow x"])
		}
		n2.mu.Unlock()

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
		n2.mu.Lock()
		defer n2.mu.Unlock()
		if n2.executed["slow x"] != 1 {
			t.Errorf("executed %d times after the sender was off the list", n2.executed["slow x"])
		}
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
			if n1.Stats().Resends != before.Resends {
				t.Errorf("%s left the request to its retransmission", name)
			}
		}
	})
}
