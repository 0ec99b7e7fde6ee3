package rpc

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

type result struct {
	reply string
	err   error
	took  time.Duration
}

// request begins a request. A second call of done panics.
func (n *node) request(to, msg string) <-chan result {
	ch, began, b := make(chan result, 1), time.Now(), []byte(msg)
	done := func(reply []byte, err error) {
		ch <- result{string(reply), err, time.Since(began)}
		close(ch)
	}
	if err := n.peer(to).Request(b, done); err != nil {
		done(nil, err)
	}
	clear(b)
	return ch
}

func (n *node) ranOnce(t *testing.T, requests int) {
	t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	for msg, times := range n.executed {
		if times != 1 {
			t.Errorf("%.20q ran %d times", msg, times)
		}
	}
	if len(n.executed) != requests {
		t.Errorf("%d requests ran, want %d", len(n.executed), requests)
	}
}

// cachedBytes returns the size of the responses that n caches for a member.
func (n *node) cachedBytes(member string) (size int) {
	s := &n.peer(member).replies
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, slot := range s.slots {
		if slot.resp != nil {
			size += len(slot.resp.body)
		}
	}
	return size
}

func TestRequestsRunOnceOnABadNetwork(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2 := w.pair()
		w.set(simnet.Conditions{Loss: 0.1, Duplicate: 0.3, DelayMin: time.Millisecond, DelayMax: 30 * time.Millisecond})
		var wg sync.WaitGroup
		for caller, size := range []int{0, 0, 0, 1000, 3000, 3000, 9000, 70000} {
			wg.Go(func() {
				for i := range 40 {
					msg := fmt.Sprint("echo ", caller, i, strings.Repeat(fmt.Sprint(100+i), size/3))
					if r := <-n1.request("n2", msg); r.err != nil || r.reply != msg {
						t.Errorf("reply = %.20q, %v, want %.20q", r.reply, r.err, msg)
					}
				}
			})
		}
		if r := <-n1.request("n2", "slow"); r.reply != "slow" {
			t.Errorf("a late reply: %+v", r)
		}
		wg.Wait()
		n2.ranOnce(t, 8*40+1)
	})
}

func TestRequestsOfSomeKilobytesNeedNoStream(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2 := w.pair()
		twoFragments := 2 * (n1.MaxMessage() - fragmentHeader)
		for _, size := range []int{n1.MaxMessage(), n1.MaxMessage() + 1, twoFragments, maxFragmented} {
			msg := "echo " + strings.Repeat("x", size-5)
			if r := <-n1.request("n2", msg); r.reply != msg || r.took > time.Millisecond {
				t.Errorf("%d bytes: %d came back after %v, %v", size, len(r.reply), r.took, r.err)
			}
		}
		expect.Equal(t, "streams", n1.Stats().LargeOut+n2.Stats().LargeOut, 0)
	})
}

func TestStuckRequestDoesNotBlockOthers(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2 := w.pair()
		stuck := n1.request("n2", "never")
		for i := range maxSlots + 1 {
			if r := <-n1.request("n2", fmt.Sprint("echo ", i)); r.err != nil || r.took > time.Millisecond {
				t.Fatalf("request %d: %+v", i, r)
			}
		}
		<-n1.request("n2", "echo "+strings.Repeat("x", 5000))
		time.Sleep(time.Millisecond)
		expect.InRange(t, "bytes of cached responses", n2.cachedBytes("n1"), 0, 100)
		if r := <-stuck; !errors.Is(r.err, context.DeadlineExceeded) || r.took.Round(time.Second) != requestTimeout {
			t.Errorf("the stuck one: %+v", r)
		}
	})
}

func TestLostResponseToALargeRequestIsPolled(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2 := w.pair()
		// While the handler runs, the retransmissions of the five fragments use up the budget, which then has to refill.
		for size, within := range map[int]time.Duration{5000: 1500 * time.Millisecond, 100000: maxResend} {
			time.Sleep(5 * time.Second)
			done := n1.request("n2", "slow "+strings.Repeat("x", size))
			time.Sleep(290 * time.Millisecond)
			w.net.Cut(at(2), at(1))
			time.Sleep(20 * time.Millisecond)
			w.net.Heal()
			if r := <-done; r.err != nil || r.took > 311*time.Millisecond+within {
				t.Errorf("%d bytes: %+v", size, r)
			}
		}
		n2.ranOnce(t, 2)
	})
}

// Two hundred requests wait for a member that is silent, or whose answers take long. Retransmitting each of them every
// 100 ms would be 2,000 packets a second.
func TestRetransmissionsHaveABudget(t *testing.T) {
	for name, link := range map[string]simnet.Conditions{
		"silent": {Loss: 1},
		"slow":   {Loss: 0.5, DelayMin: 150 * time.Millisecond, DelayMax: 300 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				n1, n2 := w.pair()
				expect.Equal(t, "error", w.net.SetLink(at(1), at(2), link), nil)
				before := n1.Stats().Resends
				var pending []<-chan result
				for i := range 200 {
					pending = append(pending, n1.request("n2", fmt.Sprint("echo ", i)))
					time.Sleep(10 * time.Millisecond)
				}
				// A slow answer looks prompt if it happens to arrive just after a retransmission.
				expect.InRange(t, "retransmissions in 2 s", n1.Stats().Resends-before, 16, 2*(16+2*4))

				expect.Equal(t, "error", w.net.SetLink(at(1), at(2), simnet.Conditions{}), nil)
				healed := time.Now()
				for _, done := range pending {
					expect.Equal(t, "error after the repair", (<-done).err, nil)
				}
				expect.InRange(t, "time to catch up", time.Since(healed), 0, time.Second)
				n2.ranOnce(t, 200)
			})
		})
	}
}

func TestRetransmissionAdaptsToTheRoundTripTime(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		const trip = 140 * time.Millisecond
		n1, _ := w.pair()
		if err := w.net.SetLink(at(1), at(2), simnet.Conditions{DelayMin: trip, DelayMax: trip}); err != nil {
			t.Fatal(err)
		}
		resendsOf := func(requests int) int64 {
			before := n1.Stats().Resends
			for range requests {
				<-n1.request("n2", "echo")
			}
			return n1.Stats().Resends - before
		}
		resendsOf(30) // the node learns the round-trip time
		expect.Equal(t, "retransmissions without a loss", resendsOf(10), 0)
		w.net.Cut(at(1), at(2))
		done := n1.request("n2", "echo")
		time.Sleep(trip / 4)
		w.net.Heal()
		r := <-done
		expect.Equal(t, "error after one loss", r.err, nil)
		expect.InRange(t, "time with one loss", r.took, 2*trip, 3*trip)
	})
}

func TestCallsRunOnceUnderLoss(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2 := w.pair()
		w.set(simnet.Conditions{Loss: 0.2, Duplicate: 0.1, DelayMin: time.Millisecond, DelayMax: 5 * time.Millisecond})
		for i := range 500 {
			req := fmt.Sprint("call ", i)
			got, err := n1.peer("n2").Call(t.Context(), []byte(req))
			if err != nil || string(got) != "re "+req {
				t.Fatalf("call %d: %q, %v", i, got, err)
			}
		}
		n2.ranOnce(t, 500)
		s := n2.Stats()
		if n1.Stats().Resends == 0 || s.Duplicates == 0 {
			t.Errorf("nothing was lost: %+v", s)
		}
	})
}

func TestLargeUrgentMessagesAreBounded(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, _ := w.pair()
		w.net.Isolate(at(2))
		for i := range maxLarge + 1 {
			if err := n1.peer("n2").SendUrgent(make([]byte, 5000)); errors.Is(err, ErrBusy) != (i == maxLarge) {
				t.Errorf("message %d: %v", i, err)
			}
		}
	})
}

func TestOnlyQueuedRequestsWaitForTheGridAfterALoss(t *testing.T) {
	const step, early = 100 * time.Millisecond, 25 * time.Millisecond
	for _, queued := range []bool{false, true} {
		inBubble(t, func(t *testing.T, w *world) {
			n1, _ := w.pair()
			n1.cfg.Grid.SetStep(step)
			time.Sleep(n1.cfg.Grid.Next(step))
			send, earliest := n1.peer("n2").Request, minResend
			if queued {
				send, earliest = n1.peer("n2").QueueRequest, step
			}
			done, began := make(chan error), time.Now()
			w.set(simnet.Conditions{Loss: 1})
			expect.Equal(t, "error of sending", send([]byte("a"), func(_ []byte, err error) { done <- err }), nil)
			n1.Flush()
			w.set(simnet.Conditions{})
			expect.Equal(t, "error of the request", <-done, nil)
			expect.InRange(t, "latency", time.Since(began), earliest, earliest+early)
		})
	}
}

func TestALateBackgroundResponseHardlyDelaysRetransmissions(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, _ := w.pair()
		n1.cfg.Grid.SetStep(time.Second)
		p, done := n1.peer("n2"), make(chan error)
		expect.Equal(t, "error of sending", p.QueueRequest([]byte("slow"), func(_ []byte, err error) { done <- err }), nil)
		n1.Flush()
		expect.Equal(t, "error of the request", <-done, nil)
		p.calls.mu.Lock()
		defer p.calls.mu.Unlock()
		expect.Equal(t, "the slack of the next request", p.slack(), minResend)
	})
}
