package simnet_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func TestCutIsOneWayAndDropsWhatIsInFlight(t *testing.T) {
	twoHosts(t, scale.FirstSeed(), func(t *testing.T, n *simnet.Network, a, b *simnet.Transport) {
		set(t, n, simnet.Conditions{DelayMin: 10 * ms, DelayMax: 10 * ms})
		number(t, a, addr(2), 1)
		time.Sleep(5 * ms)
		n.Cut(addr(1), addr(2)) // packet 1 is halfway
		number(t, a, addr(2), 2)
		number(t, b, addr(1), 3)
		time.Sleep(20 * ms)
		expect.Equal(t, "packets through the cut", numbers(b), nil)
		expect.Equal(t, "packets in the other direction", numbers(a), []int{3})
		expect.Equal(t, "Stats.Cut", n.LinkStats(addr(1), addr(2)).Cut, 2)
		n.Mend(addr(1), addr(2))
		number(t, a, addr(2), 4)
		time.Sleep(20 * ms)
		expect.Equal(t, "packets after Mend", numbers(b), []int{4})
		balanced(t, n.Stats())
	})
}

// reach returns a matrix of working links. Rows are senders, and columns are receivers.
func reach(t testing.TB, hosts []*simnet.Transport) string {
	t.Helper()
	var rows []byte
	for i, from := range hosts {
		for _, to := range hosts {
			if to != from {
				number(t, from, to.Addr(), i)
			}
		}
		time.Sleep(ms)
		for _, to := range hosts {
			mark := byte('.')
			if len(numbers(to)) > 0 {
				mark = 'x'
			}
			rows = append(rows, mark)
		}
		rows = append(rows, ' ')
	}
	return string(rows)
}

func TestPartitionIsolateHeal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := simnet.New(scale.FirstSeed())
		var hosts []*simnet.Transport
		for i := range 4 {
			hosts = append(hosts, host(t, n, addr(i+1)))
		}
		const whole = ".xxx x.xx xx.x xxx. "
		expect.Equal(t, "links at first", reach(t, hosts), whole)
		n.Partition([]string{addr(1), addr(2)}, []string{addr(3)})
		expect.Equal(t, "links with 4 in no group", reach(t, hosts), ".x.x x..x ...x xxx. ")
		n.Partition([]string{addr(1)}, []string{addr(2)}, []string{addr(4)})
		expect.Equal(t, "links after a second Partition", reach(t, hosts), ".... .... ...x ..x. ")
		n.Heal()
		expect.Equal(t, "links after Heal", reach(t, hosts), whole)
		n.Isolate(addr(4))
		n.Cut(addr(1), addr(2))
		expect.Equal(t, "links after Isolate and Cut", reach(t, hosts), "..x. x.x. xx.. .... ")
		n.Reconnect(addr(4))
		expect.Equal(t, "links after Reconnect", reach(t, hosts), "..xx x.xx xx.x xxx. ")
		n.Heal()
		expect.Equal(t, "error of SetLink", n.SetLink(addr(2), addr(1), simnet.Conditions{Loss: 1}), nil)
		set(t, n, simnet.Conditions{})
		expect.Equal(t, "links after SetLink and Set", reach(t, hosts), ".xxx ..xx xx.x xxx. ")
		n.UnsetLink(addr(2), addr(1))
		expect.Equal(t, "links after UnsetLink", reach(t, hosts), whole)
	})
}

func TestPausedHostFindsItsPacketsLater(t *testing.T) {
	twoHosts(t, scale.FirstSeed(), func(t *testing.T, n *simnet.Network, a, b *simnet.Transport) {
		n.Pause(addr(2))
		for i := range 2000 {
			number(t, a, addr(2), i)
		}
		number(t, b, addr(1), 1)
		time.Sleep(time.Minute)
		if got := len(b.PacketCh()) + len(a.PacketCh()); got != 0 {
			t.Fatalf("%d packets moved during the pause", got)
		}
		n.Resume(addr(2))
		resumed := time.Now()
		first := <-b.PacketCh()
		if !first.Timestamp.Equal(resumed) {
			t.Errorf("stamped %v before it was read", resumed.Sub(first.Timestamp))
		}
		expect.Equal(t, "packets after the first", numbers(b), upTo(1500)[1:])
		s := n.Stats()
		balanced(t, s)
		if s.Overflow != 500 || s.Muted != 1 {
			t.Errorf("counted %d overflown and %d muted, want 500 and 1", s.Overflow, s.Muted)
		}
		number(t, b, addr(1), 2)
		time.Sleep(ms)
		expect.Equal(t, "packets after the pause", numbers(a), []int{2})
	})
}

func TestAddressPassesToTheNextHost(t *testing.T) {
	twoHosts(t, scale.FirstSeed(), func(t *testing.T, n *simnet.Network, a, old *simnet.Transport) {
		if _, err := n.Transport(addr(2)); !errors.Is(err, simnet.ErrInUse) {
			t.Errorf("second host at one address: %v, want ErrInUse", err)
		}
		n.Crash(addr(2))
		if _, err := old.WriteTo([]byte("x"), addr(1)); !errors.Is(err, simnet.ErrClosed) {
			t.Errorf("a crashed host sends: %v, want ErrClosed", err)
		}
		number(t, a, addr(2), 1)
		time.Sleep(ms)
		number(t, a, addr(2), 2)
		next := host(t, n, addr(2)) // while 2 is in flight
		time.Sleep(ms)
		expect.Equal(t, "packets of the next host", numbers(next), []int{2})
		expect.Equal(t, "packets of the crashed host", numbers(old), nil)
		expect.Equal(t, "Shutdown after a crash", old.Shutdown(), nil)
		number(t, a, addr(2), 3) // the old transport's Shutdown took nothing from the new one
		time.Sleep(ms)
		expect.Equal(t, "later packets of the next host", numbers(next), []int{3})
		balanced(t, n.Stats())
		expect.Equal(t, "Stats.Nobody", n.Stats().Nobody, 1)
	})
}
