package simnet_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// dial connects two hosts and returns both ends.
func dial(t testing.TB, from, to *simnet.Transport) (near, far net.Conn) {
	t.Helper()
	near, err := from.DialTimeout(to.Addr(), time.Second)
	if err != nil {
		t.Fatal(err)
	}
	return near, <-to.StreamCh()
}

func write(t testing.TB, c net.Conn, text string) {
	t.Helper()
	if _, err := io.WriteString(c, text); err != nil {
		t.Fatal(err)
	}
}

func wantRead(t testing.TB, c net.Conn, want string) {
	t.Helper()
	buf := make([]byte, 10)
	if k, err := c.Read(buf); err != nil || string(buf[:k]) != want {
		t.Fatalf("Read = %q, %v, want %q", buf[:k], err, want)
	}
}

// readError waits for one byte.
func readError(c net.Conn) error {
	_, err := c.Read(make([]byte, 1))
	return err
}

// writeError writes more than the buffers hold.
func writeError(c net.Conn) error {
	_, err := c.Write(make([]byte, 1<<20))
	return err
}

func isTimeout(err error) bool {
	var ne net.Error
	return errors.As(err, &ne) && ne.Timeout() && errors.Is(err, os.ErrDeadlineExceeded)
}

func TestStreamCarriesBothWays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := simnet.New(scale.FirstSeed())
		set(t, n, simnet.Conditions{DelayMin: 5 * ms, DelayMax: 5 * ms})
		a, b := host(t, n, addr(1)), host(t, n, addr(2))
		start := time.Now()
		near, far := dial(t, a, b)
		expect.Equal(t, "time to connect", time.Since(start), 10*ms)
		expect.Equal(t, "remote address of the near end", near.RemoteAddr().String(), addr(2))
		expect.Equal(t, "local address of the far end", far.LocalAddr().String(), addr(2))
		expect.Equal(t, "remote address of the far end", far.RemoteAddr().String(), near.LocalAddr().String())

		start = time.Now()
		write(t, near, "ping")
		wantRead(t, far, "ping")
		write(t, far, "pong")
		wantRead(t, near, "pong")
		expect.Equal(t, "round trip", time.Since(start), 10*ms)

		write(t, near, "bye")
		if err := near.Close(); err != nil {
			t.Fatal(err)
		}
		if err := a.Shutdown(); err != nil { // The bytes of a closed stream still arrive.
			t.Fatal(err)
		}
		if rest, err := io.ReadAll(far); err != nil || string(rest) != "bye" {
			t.Errorf("the rest is %q, %v, want bye and a clean end", rest, err)
		}
		expect.Equal(t, "read of a closed stream", readError(near), net.ErrClosed)
		expect.Equal(t, "write to a closed reader", writeError(far), error(syscall.EPIPE))
	})
}

func TestStreamIsReliableOnALossyNetwork(t *testing.T) {
	twoHosts(t, scale.FirstSeed(), func(t *testing.T, n *simnet.Network, a, b *simnet.Transport) {
		near, far := dial(t, a, b)
		set(t, n, simnet.Conditions{Loss: 0.2, Duplicate: 0.5, DelayMax: 50 * ms, Straggle: 0.1,
			StraggleMax: time.Second})
		sent, got := sha256.New(), sha256.New()
		var both sync.WaitGroup
		both.Go(func() {
			r := rand.New(rand.NewPCG(1, 2))
			for range 300 {
				piece := make([]byte, r.IntN(20_000))
				for i := range piece {
					piece[i] = byte(r.Uint32())
				}
				sent.Write(piece)
				if k, err := near.Write(piece); k != len(piece) || err != nil {
					t.Errorf("wrote %d of %d: %v", k, len(piece), err)
				}
			}
			_ = near.Close()
		})
		total, err := io.Copy(got, far)
		both.Wait()
		if err != nil || !bytes.Equal(sent.Sum(nil), got.Sum(nil)) {
			t.Errorf("%d bytes arrived, %v, and are not those sent", total, err)
		}
		expect.Equal(t, "Stats.StreamBytes", n.LinkStats(addr(1), addr(2)).StreamBytes, uint64(total))
	})
}

func TestWritesToAStreamCountAsPackets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := simnet.New(scale.FirstSeed())
		defer n.Close()
		a, _ := n.Transport(addr(1))
		b, _ := n.Transport(addr(2))
		conn, err := a.DialTimeout(b.Addr(), time.Second)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = conn.Write([]byte("one"))
		_, _ = conn.Write([]byte("two"))
		_ = conn.Close()
		want := simnet.Stats{Packets: 2, Bytes: 6, StreamWrites: 2, StreamBytes: 6, Dials: 1, Connected: 1}
		expect.Equal(t, "Stats", n.Stats(), want)
	})
}

func TestStreamDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := simnet.New(scale.FirstSeed())
		near, far := dial(t, host(t, n, addr(1)), host(t, n, addr(2)))
		start := time.Now()
		timesOut := func(what string, err error, after time.Duration) {
			t.Helper()
			if took := time.Since(start); !isTimeout(err) || took != after {
				t.Errorf("%s ended after %v with %v, want a timeout after %v", what, took, err, after)
			}
			start = time.Now()
		}
		_ = near.SetReadDeadline(start.Add(time.Second))
		timesOut("read", readError(near), time.Second)
		timesOut("read past the deadline", readError(near), 0)

		_ = near.SetReadDeadline(time.Time{})
		time.AfterFunc(3*time.Second, func() { _ = near.SetReadDeadline(time.Now()) })
		timesOut("waiting read whose deadline is set", readError(near), 3*time.Second)

		_ = near.SetDeadline(start.Add(time.Second))
		time.AfterFunc(ms, func() { _ = near.SetDeadline(start.Add(5 * time.Second)) })
		timesOut("waiting read whose deadline is put off", readError(near), 5*time.Second)

		_ = near.SetWriteDeadline(start.Add(2 * time.Second))
		k, err := near.Write(make([]byte, 1<<20))
		timesOut("write that nobody reads", err, 2*time.Second)
		expect.InRange(t, "buffered bytes", k, 1, 1<<17)
		_ = near.SetDeadline(time.Time{})
		time.AfterFunc(time.Second, func() { _ = near.Close() })
		expect.Equal(t, "read that Close ends", readError(near), net.ErrClosed)
		if rest, err := io.ReadAll(far); err != nil || len(rest) != k {
			t.Errorf("%d bytes arrived, %v, want the %d written", len(rest), err, k)
		}
		expect.Equal(t, "deadline of a closed stream", near.SetDeadline(time.Time{}), net.ErrClosed)
	})
}

func TestStreamStallsOnACutLinkAndResumes(t *testing.T) {
	for _, back := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := simnet.New(scale.FirstSeed())
			near, far := dial(t, host(t, n, addr(1)), host(t, n, addr(2)))
			if back {
				n.Cut(addr(2), addr(1))
			} else {
				n.Cut(addr(1), addr(2))
			}
			write(t, near, "x")
			_ = far.SetReadDeadline(time.Now().Add(time.Minute))
			if err := readError(far); !isTimeout(err) {
				t.Errorf("read through a cut: %v, want a timeout", err)
			}
			_ = far.SetReadDeadline(time.Time{})
			time.AfterFunc(time.Minute, n.Heal)
			wantRead(t, far, "x")
		})
	}
}

func TestPausedHostAcceptsAndReadsLater(t *testing.T) {
	twoHosts(t, scale.FirstSeed(), func(t *testing.T, n *simnet.Network, a, b *simnet.Transport) {
		near, far := dial(t, a, b)
		n.Pause(addr(2))
		write(t, near, "x")
		second, err := a.DialTimeout(addr(2), time.Second) // the kernel answers, not the process
		if err != nil {
			t.Fatal(err)
		}
		buf := make([]byte, 10)
		for what, op := range map[string]func([]byte) (int, error){"read": far.Read, "write": far.Write} {
			_ = far.SetDeadline(time.Now().Add(time.Second))
			if _, err := op(buf); !isTimeout(err) {
				t.Errorf("%s of a paused host: %v, want a timeout", what, err)
			}
		}
		if _, err := b.DialTimeout(addr(1), 3*time.Second); !isTimeout(err) {
			t.Errorf("dial by a paused host: %v, want a timeout", err)
		}
		if len(b.StreamCh()) != 0 {
			t.Error("a paused host accepted a stream")
		}
		_ = far.SetDeadline(time.Time{})
		time.AfterFunc(time.Minute, func() { n.Resume(addr(2)) })
		wantRead(t, far, "x")
		if c := <-b.StreamCh(); c.RemoteAddr().String() != second.LocalAddr().String() {
			t.Errorf("accepted %v, want the end of %v", c.RemoteAddr(), second.LocalAddr())
		}
	})
}

func TestDialFails(t *testing.T) {
	twoHosts(t, scale.FirstSeed(), func(t *testing.T, n *simnet.Network, a, b *simnet.Transport) {
		try := func() (time.Duration, error) {
			start := time.Now()
			c, err := a.DialTimeout(addr(2), 10*time.Second)
			if err == nil {
				_ = c.Close()
			}
			return time.Since(start), err
		}
		for _, cut := range []simnet.Link{{From: addr(1), To: addr(2)}, {From: addr(2), To: addr(1)}} {
			n.Cut(cut.From, cut.To)
			if took, err := try(); !isTimeout(err) || took != 10*time.Second {
				t.Errorf("with %v cut: %v after %v, want a timeout after 10s", cut, err, took)
			}
			n.Heal()
		}
		// The attempts are at 0, 1, 3 and 7 s.
		n.Isolate(addr(2))
		time.AfterFunc(2*time.Second, n.Heal)
		took, err := try()
		expect.Equal(t, "error of a dial over a link that heals", err, nil)
		expect.InRange(t, "time of that dial", took, 3*time.Second, 3*time.Second+10*ms)
		set(t, n, simnet.Conditions{DelayMin: 5 * ms, DelayMax: 5 * ms})
		time.AfterFunc(ms, func() { n.Isolate(addr(2)) })
		if _, err := try(); !isTimeout(err) {
			t.Errorf("with a cut during the handshake: %v, want a timeout", err)
		}
		n.Heal()

		set(t, n, simnet.Conditions{DelayMin: time.Minute, DelayMax: time.Minute})
		if took, err := try(); !isTimeout(err) || took != 10*time.Second {
			t.Errorf("over a minute's delay: %v after %v, want a timeout after 10s", err, took)
		}
		set(t, n, simnet.Conditions{})
		_ = b.Shutdown()
		if took, err := try(); !errors.Is(err, syscall.ECONNREFUSED) || took > ms {
			t.Errorf("nobody there: %v after %v, want a refusal at once", err, took)
		}
		n.Crash(addr(1))
		if _, err := try(); !errors.Is(err, simnet.ErrClosed) {
			t.Errorf("a crashed host dials: %v, want ErrClosed", err)
		}
	})
}

// A reset does not cross a cut link, so it arrives when the network heals.
func TestCrashResetsStreams(t *testing.T) {
	for _, cutFor := range []time.Duration{0, time.Minute} {
		twoHosts(t, scale.FirstSeed(), func(t *testing.T, n *simnet.Network, a, b *simnet.Transport) {
			crash := time.Now().Add(time.Second)
			var all sync.WaitGroup
			for what, op := range map[string]func(net.Conn) error{"read": readError, "write": writeError} {
				near, _ := dial(t, a, b)
				all.Go(func() {
					expect.Equal(t, "error of a waiting "+what, op(near), error(syscall.ECONNRESET))
					expect.InRange(t, "time until the reset of a "+what, time.Since(crash), cutFor, max(cutFor, ms))
				})
			}
			_, own := dial(t, a, b)
			all.Go(func() { expect.Equal(t, "read of the crashed host", readError(own), net.ErrClosed) })
			if time.Sleep(time.Until(crash)); cutFor > 0 {
				n.Isolate(addr(2))
				time.AfterFunc(cutFor, n.Heal)
			}
			n.Crash(addr(2))
			all.Wait()
		})
	}
}

func TestBacklogIsBounded(t *testing.T) {
	twoHosts(t, scale.FirstSeed(), func(t *testing.T, n *simnet.Network, a, b *simnet.Transport) {
		var err error
		connected := 0
		for ; connected < 1000 && err == nil; connected++ {
			_, err = a.DialTimeout(addr(2), time.Second)
		}
		if !isTimeout(err) || connected != 129 {
			t.Errorf("dial number %d got %v, want a timeout of number 129", connected, err)
		}
		<-b.StreamCh()
		if _, err := a.DialTimeout(addr(2), time.Second); err != nil {
			t.Errorf("after the backlog drained: %v", err)
		}
	})
}

// TestCloseLeaksNothing leaves as much as possible unfinished. Each call must end at the moment
// of Close, not when its timeout comes.
func TestCloseLeaksNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := simnet.New(scale.FirstSeed())
		set(t, n, simnet.Conditions{DelayMin: ms, DelayMax: time.Hour, Duplicate: 1})
		a, b, c := host(t, n, addr(1)), host(t, n, addr(2)), host(t, n, addr(3))
		if err := n.SetLink(addr(1), addr(2), simnet.Conditions{}); err != nil {
			t.Fatal(err)
		}
		if err := n.SetLink(addr(2), addr(1), simnet.Conditions{}); err != nil {
			t.Fatal(err)
		}
		near, far := dial(t, a, b)
		for i := range 100 {
			number(t, a, addr(3), i)
		}
		n.Isolate(addr(3))
		n.Pause(addr(2))
		calls := []func() error{
			func() error { return readError(near) },
			func() error { return writeError(near) },
			func() error { return readError(far) },
			func() error { _, err := c.DialTimeout(addr(1), 0); return err },
			func() error { _, err := a.DialTimeout(addr(3), time.Hour); return err },
			func() error { _, err := b.DialTimeout(addr(1), time.Hour); return err },
		}
		var ended atomic.Int64
		for _, call := range calls {
			go func() {
				if err := call(); err == nil {
					t.Error("a call that cannot succeed did")
				}
				ended.Add(1)
			}()
		}
		time.Sleep(time.Second)
		expect.Equal(t, "calls that ended before Close", ended.Load(), 0)
		if err := n.Close(); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		expect.Equal(t, "calls that ended at Close", int(ended.Load()), len(calls))
		for _, tr := range []*simnet.Transport{a, b, c} {
			if err := tr.Shutdown(); err != nil {
				t.Error(err)
			}
		}
		if s := n.Stats(); s.InFlight != 0 {
			t.Errorf("%d packets are still in flight", s.InFlight)
		}
		balanced(t, n.Stats())
	})
}
