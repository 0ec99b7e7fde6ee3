package cluster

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
	if err := n.Request(to, b, done); err != nil {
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
	s := &n.snap.Load().byName[member].replies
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
		n1, n2, _ := w.three()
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
		n1, n2, _ := w.three()
		twoFragments := 2 * (n1.MaxMessage() - fragmentHeader)
		for _, size := range []int{n1.MaxMessage(), n1.MaxMessage() + 1, twoFragments, maxFragmented} {
			msg := "echo " + strings.Repeat("x", size-5)
			if r := <-n1.request("n2", msg); r.reply != msg || r.took > time.Millisecond {
				t.Errorf("%d bytes: %d came back after %v, %v", size, len(r.reply), r.took, r.err)
			}
		}
		expect.Equal(t, "streams", n1.Stats().streamsOut+n2.Stats().streamsOut, 0)
	})
}

func TestStuckRequestDoesNotBlockOthers(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, _ := w.three()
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
		n1, n2, _ := w.three()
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
				n1, n2, _ := w.three()
				expect.Equal(t, "error", w.net.SetLink(at(1), at(2), link), nil)
				before := n1.Stats().resends
				var pending []<-chan result
				for i := range 200 {
					pending = append(pending, n1.request("n2", fmt.Sprint("echo ", i)))
					time.Sleep(10 * time.Millisecond)
				}
				// A slow answer looks prompt if it happens to arrive just after a retransmission.
				expect.InRange(t, "retransmissions in 2 s", n1.Stats().resends-before, 16, 2*(16+2*4))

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

func TestRequestOutlastsAFalseFailure(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, _ := w.three()
		done := n1.request("n2", "slow")
		time.Sleep(time.Millisecond)
		w.net.Isolate(at(2))
		w.awaitMembers(25*time.Second, "n1 n3", n1)
		time.Sleep(time.Second)
		w.net.Heal()
		if r := <-done; r.reply != "slow" {
			t.Errorf("request = %+v, want the reply slow", r)
		}
		n2.ranOnce(t, 1)
	})
}

func TestRequestsEnd(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, n3 := w.three()
		ends := func(why string, done <-chan result, want error) {
			if r := <-done; !errors.Is(r.err, want) || r.took > time.Second {
				t.Errorf("%s: request = %+v, want %v within 1s", why, r, want)
			}
		}
		done := n1.request("n3", "never")
		_ = n3.Leave(t.Context())
		ends("left", done, errUnknownMember)

		done = n1.request("n2", "never")
		w.crash(n2)
		n2 = w.start(2, w.config("n2"))
		ends("replaced", done, errUnknownMember)
		n2.ranOnce(t, 0)

		done = n1.request("n2", "never")
		for range maxSlots {
			n1.request("n2", "never")
		}
		ends("no slot", n1.request("n2", "x"), errBusy)
		_ = n1.Close()
		ends("closing", done, ErrClosed)
		ends("closed", n1.request("n2", "x"), ErrClosed)
	})
}

// Sequential requests over loopback, with a short response.
func BenchmarkRequest(b *testing.B) {
	x, _ := benchPair(b, Events{Request: func(_ string, msg []byte, reply func([]byte)) { reply(msg[:16]) }}, 0)
	ended := make(chan error, 1)
	done := func(_ []byte, err error) { ended <- err }
	for _, size := range []int{64, 24 << 10} {
		b.Run(fmt.Sprint("bytes=", size), func(b *testing.B) {
			msg := make([]byte, size)
			b.ReportAllocs()
			for b.Loop() {
				if err := x.Request("y", msg, done); err != nil {
					b.Fatal(err)
				}
				if err := <-ended; err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func TestRetransmissionAdaptsToTheRoundTripTime(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		const trip = 140 * time.Millisecond
		n1, _, _ := w.three()
		if err := w.net.SetLink(at(1), at(2), simnet.Conditions{DelayMin: trip, DelayMax: trip}); err != nil {
			t.Fatal(err)
		}
		resendsOf := func(requests int) int64 {
			before := n1.Stats().resends
			for range requests {
				<-n1.request("n2", "echo")
			}
			return n1.Stats().resends - before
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
