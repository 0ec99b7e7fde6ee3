package transport

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// A second goroutine reads while a handler is blocked. Datagrams are still handled once, in order and one at a time.
// Only one reader remains at the end.
func TestReadingContinuesWhileAHandlerBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const every, held = 100 * time.Microsecond, 60 * time.Millisecond
		came := make(chan int, 400) // the kernel's buffer: 40 ms
		var got []int
		handling := false
		var readers, started atomic.Int32
		in := &receiveQueue{drop: func() { t.Error("one is dropped") }}
		in.handle = func(b []byte) {
			if handling {
				t.Error("two at once")
			}
			handling = true
			got = append(got, int(b[0])<<8|int(b[1]))
			if len(got) == 100 || len(got) == 1200 {
				time.Sleep(held)
			}
			handling = false
		}
		read := func() {
			readers.Add(1)
			started.Add(1)
			buf := make([]byte, 2)
			for i := range came {
				buf[0], buf[1] = byte(i>>8), byte(i)
				if !in.deliver(buf) {
					break
				}
			}
			readers.Add(-1)
		}
		in.startReader = func() { go read() }
		go read()
		for i := range 2000 {
			select {
			case came <- i:
			default:
				t.Fatalf("number %d finds the kernel's buffer full", i)
			}
			time.Sleep(every)
			synctest.Wait()
		}
		synctest.Wait()
		if len(got) != 2000 || !slices.IsSorted(got) {
			t.Errorf("%d of 2000 were handled, in order: %v", len(got), slices.IsSorted(got))
		}
		if readers.Load() != 1 || started.Load() != 3 { // one for each time that a handler blocked
			t.Errorf("%d goroutines read at last, %d were started", readers.Load(), started.Load())
		}
		close(came)
		synctest.Wait()
		in.close()
	})
}

func TestReceiveQueueIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		free := make(chan struct{})
		handled, dropped, reads := 0, 0, 0
		in := &receiveQueue{drop: func() { dropped++ }, startReader: func() { reads++ }}
		in.handle = func([]byte) {
			<-free
			handled++
		}
		stays := make(chan bool, 1)
		go func() { stays <- in.deliver(make([]byte, 1000)) }()
		time.Sleep(time.Second)
		const n = 2 * maxQueuedInput / 1000
		for range n { // as the second reader does
			if !in.deliver(make([]byte, 1000)) {
				t.Fatal("the second reader is told to stop")
			}
		}
		close(free)
		if <-stays {
			t.Error("the first reader goes on, beside the second")
		}
		expect.Equal(t, "handled", handled, 1+maxQueuedInput/1000)
		expect.Equal(t, "dropped", dropped, n+1-handled)
		expect.Equal(t, "additional readers", reads, 1)
		in.close()
	})
}

// There is no timer when idle, and no second reader when handlers are fast.
func TestFastHandlersNeedNoSecondReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := &receiveQueue{handle: func([]byte) {}, drop: func() {}, startReader: func() { t.Error("a second reader") }}
		for range 1000 {
			if !in.deliver([]byte{1}) {
				t.Fatal("the reader is told to stop")
			}
			time.Sleep(time.Millisecond)
			synctest.Wait() // the timer may be due too
		}
		time.Sleep(3 * handoffAfter)
		in.mu.Lock()
		defer in.mu.Unlock()
		if in.unchecked > 0 {
			t.Error("it is still being watched")
		}
	})
}

func TestBusyReaderHandsOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := &receiveQueue{handle: func([]byte) { time.Sleep(70 * time.Microsecond) }, startReader: func() {}}
		defer in.close()
		for begin := time.Now(); in.deliver([]byte{1}); {
			if time.Since(begin) > 2*handoffAfter {
				t.Fatal("nobody else reads")
			}
		}
	})
}

func TestOnlyManyDatagramsWakeTheNodeForTheWatchdog(t *testing.T) {
	const step = 50 * time.Millisecond
	for datagrams, want := range map[int]time.Duration{1: step, fewDatagrams - 1: step, fewDatagrams: handoffAfter} {
		synctest.Test(t, func(t *testing.T) {
			handedOff, began := make(chan struct{}), time.Now()
			in := &receiveQueue{handle: func([]byte) {}, startReader: func() { close(handedOff) }, grid: clock.NewGrid()}
			in.grid.SetStep(step)
			for range datagrams - 1 {
				in.deliver([]byte{1})
			}
			in.handle = func([]byte) { <-handedOff }
			in.deliver([]byte{1})
			expect.Equal(t, "time until another goroutine reads", time.Since(began), want)
		})
	}
}
