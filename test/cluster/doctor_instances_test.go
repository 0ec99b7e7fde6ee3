package clustertest

import (
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/substr"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// closedPorts says what a firewall drops, between which hosts.
type closedPorts struct {
	udp, tcp bool
	between  func(from, to int) bool
}

// streamSieve is a packetSieve that also lets the dials to some addresses time out.
type streamSieve struct {
	*packetSieve
	closed []string
}

func (s streamSieve) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	if slices.Contains(s.closed, to) {
		time.Sleep(timeout)
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: os.ErrDeadlineExceeded}
	}
	return s.packetSieve.DialTimeout(to, timeout)
}

func (s streamSieve) DialAddressTimeout(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return s.DialTimeout(to.Addr, timeout)
}

// firewalled is three servers, n1 to n3, and stateless instances from n4 on.
type firewalled struct {
	*testnode.Cluster
	t      *testing.T
	hosts  int
	closed closedPorts
}

var firewalledLimits = []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(100), Mode: jatah.Hybrid}}

func startFirewalled(t *testing.T, instances int, closed closedPorts) *firewalled {
	f := &firewalled{testnode.StartCluster(t, 3, jatah.Config{Limits: firewalledLimits}), t, 3 + instances, closed}
	for i := 4; i <= f.hosts; i++ {
		f.Open(i, f.instance(i, fmt.Sprint("n", i)))
	}
	testnode.WaitReady(t, f.Nodes()...)
	return f
}

// instance returns the configuration of an instance on host i, behind the firewall.
func (f *firewalled) instance(i int, name string) jatah.Config {
	var others []string
	for to := 4; to <= f.hosts; to++ {
		if f.closed.between != nil && f.closed.between(i, to) {
			others = append(others, testnode.Addr(to))
		}
	}
	s := streamSieve{packetSieve: &packetSieve{Transport: testnode.Transport(f.t, f.Net, testnode.Addr(i))}}
	if f.closed.udp {
		s.drop.Store(new(func(to string, _ []byte) bool { return slices.Contains(others, to) }))
	}
	if f.closed.tcp {
		s.closed = others
	}
	return jatah.Config{Node: name, Stateless: true, Transport: s, Limits: firewalledLimits,
		Join: []string{testnode.Addr(1), testnode.Addr(2), testnode.Addr(3)}}
}

func (f *firewalled) findings(host int) []inspect.Finding {
	d, err := f.Node(host).Inspect().Doctor(f.t.Context())
	expect.Is(f.t, "Doctor", err, nil)
	return d.Findings
}

func TestDoctorNamesClosedPortsBetweenInstances(t *testing.T) {
	all := func(_, _ int) bool { return true }
	oneWay := func(from, to int) bool { return from == 6 && to == 4 }
	for _, c := range []struct {
		name        string
		instances   int
		closed      closedPorts
		check, want string
	}{
		{"both of 12", 12, closedPorts{true, true, all}, "packets", "Nothing passes ... <-> ... 7946 for UDP and TCP"},
		{"both of 25", 25, closedPorts{true, true, all}, "packets", "Nothing passes ... <-> ... 7946 for UDP and TCP"},
		{"UDP", 4, closedPorts{true, false, all}, "packets", "UDP is closed ... <-> ... 7946 for UDP between"},
		{"TCP", 4, closedPorts{false, true, all}, "streams", "TCP is closed ... <-> ... 7946 for TCP between"},
		{"UDP one way", 3, closedPorts{true, false, oneWay}, "packets", "UDP is closed ... for 1 of ... n4 <-> n6."},
		{"TCP one way", 3, closedPorts{false, true, oneWay}, "streams", "TCP is closed ... for 1 of ... n4 <-> n6."},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := startFirewalled(t, c.instances, c.closed)
				time.Sleep(3 * time.Second)
				for _, host := range []int{1, 5} { // a server, and an instance
					found := f.findings(host)
					i := slices.IndexFunc(found, func(f inspect.Finding) bool {
						return f.Check == c.check && !f.Note && substr.InOrder(f.Problem+" "+f.Advice, c.want)
					})
					if i < 0 {
						t.Fatalf("n%d finds %+v, want the problem %s with %q", host, found, c.check, c.want)
					}
					expect.InRange(t, "length of the problem", len(found[i].Problem), 0, 160)
				}
			})
		})
	}
}

// New instances take the addresses of old ones, and some also their names, while the doctor runs again and again.
func TestDoctorFindsNothingDuringADeployment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFirewalled(t, 4, closedPorts{})
		time.Sleep(3 * time.Second)
		var doctors sync.WaitGroup
		for i := 4; i <= f.hosts; i++ {
			if killed := i%2 == 0; !killed {
				expect.Is(t, "Close", f.Node(i).Close(), nil)
			}
			<-f.Crash(i)
			name := fmt.Sprint("n", i)
			if i%4 < 2 {
				name += "-new"
			}
			f.Start(i, f.instance(i, name))
			doctors.Go(func() { expect.Equal(t, "findings after the start of "+name, f.findings(1), nil) })
			time.Sleep(400 * time.Millisecond)
		}
		doctors.Wait()
	})
}
