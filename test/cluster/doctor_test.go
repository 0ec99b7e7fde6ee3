package clustertest

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/substr"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// packetSieve is a firewall between two nodes. It drops the packets that drop selects, and lets streams pass.
type packetSieve struct {
	*simnet.Transport
	drop atomic.Pointer[func(to string, packet []byte) bool] // nil: none
}

func (s *packetSieve) WriteTo(b []byte, to string) (time.Time, error) {
	if drop := s.drop.Load(); drop != nil && (*drop)(to, b) {
		return time.Now(), nil
	}
	return s.Transport.WriteTo(b, to)
}

func (s *packetSieve) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	return s.WriteTo(b, to.Addr)
}

// isForARelay reads the hop of an unencrypted packet. See package cluster and its package seal for the format.
func isForARelay(packet []byte) bool {
	const plain, checksumSize, hopToRelay = 0xb5, 4, 1
	return packet[0] == plain && packet[2+int(packet[1])+checksumSize] == hopToRelay
}

// sieves puts a packetSieve between each node and the network.
func (cc *checkedCluster) sieves() map[string]*packetSieve {
	all := map[string]*packetSieve{}
	cc.tune = func(c *jatah.Config) {
		s := &packetSieve{Transport: testnode.Transport(cc.t, cc.net, cc.host(c.Node).addr)}
		all[c.Node], c.Transport = s, s
	}
	return all
}

// doctor returns a node's findings.
func (h *host) doctor() inspect.Diagnosis {
	h.cc.t.Helper()
	d, err := h.node().Inspect().Doctor(h.cc.t.Context())
	if err != nil {
		h.cc.t.Fatal(err)
	}
	return d
}

// found checks that the findings have these checks and state these facts, in this order.
func (cc *checkedCluster) found(d inspect.Diagnosis, want ...[2]string) {
	cc.t.Helper()
	if len(d.Findings) != len(want) {
		cc.t.Errorf("asked by %s, answered by %v: %d findings, want %d:\n%+v",
			d.Node, d.Answered, len(d.Findings), len(want), d.Findings)
		return
	}
	for i, f := range d.Findings {
		expect.Equal(cc.t, fmt.Sprint("check of finding ", i), f.Check, want[i][0])
		if !substr.InOrder(f.Problem+" "+f.Advice, want[i][1]) || f.Advice == "" {
			cc.t.Errorf("finding %d = %+v, want advice and %q", i, f, want[i][1])
		}
	}
}

var doctorLimit = jatah.Limit{Name: "api", Rate: jatah.PerMinute(60), Burst: 10}

func TestDoctorOfAWholeCluster(t *testing.T) {
	inCluster(t, 1, doctorLimit, 1, func(cc *checkedCluster) {
		cc.start(4)
		begin := time.Now()
		d := cc.hosts[2].doctor()
		if took := time.Since(begin); took > 50*time.Millisecond {
			t.Errorf("it took %v where all is well", took)
		}
		cc.found(d)
		expect.Has(t, "Doctor", d, expect.Values{"Node": "n3", "Answered": []string{"n1", "n2", "n3", "n4"}, "Missing": nil})
	})
}

func TestDoctorAlone(t *testing.T) {
	n, _ := lone(t, doctorLimit)
	d, err := n.Inspect().Doctor(t.Context())
	expect.Is(t, "Doctor", err, nil)
	expect.Equal(t, "nodes that answered", d.Answered, []string{n.Name()})
	expect.Equal(t, "problems", slices.DeleteFunc(d.Findings, func(f inspect.Finding) bool { return f.Note }), nil)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Inspect().Doctor(t.Context()); !errors.Is(err, jatah.ErrClosed) {
		t.Errorf("closed: got %v, want ErrClosed", err)
	}
}

func TestDoctorOfANodeThatFindsNoSeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testnode.NewCluster(t, 1)
		findings := func(n *jatah.Node) (text string) {
			time.Sleep(2 * time.Second)
			d, err := n.Inspect().Doctor(t.Context())
			expect.Is(t, "Doctor", err, nil)
			for _, f := range d.Findings {
				if !f.Note {
					text += f.Check + ": " + f.Problem
				}
			}
			return text
		}
		expect.Equal(t, "its own seed", findings(c.Start(9, jatah.Config{Join: []string{testnode.Addr(9)}})), "")

		cfg := jatah.Config{Join: []string{testnode.Addr(1), testnode.Addr(2), testnode.Addr(3)}, Grace: 5 * time.Second}
		n1 := c.Start(1, cfg)
		if got := findings(n1); !substr.InOrder(got, "join: n1 ... lists 10.0.0.2:7946 and 10.0.0.3:7946") {
			t.Errorf("alone: %q, want the other seeds", got)
		}
		c.Start(2, cfg)
		expect.Equal(t, "with a second node", findings(n1), "")

		waiting := c.Open(8, jatah.Config{Join: []string{testnode.Addr(8)}, Expect: 3})
		if got := findings(waiting); !substr.InOrder(got, "1 of the 3 ... DNS ... publishNotReadyAddresses") {
			t.Errorf("with Expect: %q, want a hint at DNS", got)
		}
	})
}

// Every node can name the blocked direction, even a node at neither end.
func TestDoctorNamesTheWayThatIsClosed(t *testing.T) {
	for _, c := range []struct {
		name  string
		fault func(cc *checkedCluster, sieves map[string]*packetSieve)
		want  [2]string
	}{
		{"UDP from n1 to n2", func(cc *checkedCluster, s map[string]*packetSieve) {
			drop := func(to string, _ []byte) bool { return to == cc.hosts[1].addr }
			s["n1"].drop.Store(&drop)
		}, [2]string{"packets", "n1 ... n2 ... Open UDP from 10.0.0.1:7946 to 10.0.0.2:7946"}},
		{"large packets from n2 to n1", func(cc *checkedCluster, s map[string]*packetSieve) {
			drop := func(to string, packet []byte) bool { return to == cc.hosts[0].addr && len(packet) > 1372 }
			s["n2"].drop.Store(&drop)
		}, [2]string{"full_packets", "1400 bytes ... n2 ... n1 ... MTU of 1448"}},
		{"all from n1 to n2", func(cc *checkedCluster, _ map[string]*packetSieve) {
			cc.net.Cut(cc.hosts[0].addr, cc.hosts[1].addr)
		},
			[2]string{"packets", "n1 ... n2 ... other direction ... UDP and TCP from 10.0.0.1:7946 to 10.0.0.2:7946"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			inCluster(t, 2, doctorLimit, 1, func(cc *checkedCluster) {
				sieves := cc.sieves()
				cc.start(3)
				c.fault(cc, sieves)
				for _, h := range []*host{cc.hosts[2], cc.hosts[1], cc.hosts[0]} {
					time.Sleep(1100 * time.Millisecond) // each call gets a new examination
					d := h.doctor()
					// A closed way to or from the leader also costs a lease; see the next test.
					d.Findings = slices.DeleteFunc(d.Findings, func(f inspect.Finding) bool {
						return c.want[0] == "packets" &&
							slices.Contains([]string{"leader", "lease", "membership"}, f.Check)
					})
					if len(d.Missing) > 0 { // the member that this node cannot reach
						d.Findings = slices.DeleteFunc(d.Findings, func(f inspect.Finding) bool {
							return f.Check == "members"
						})
						if len(d.Findings) != 1 {
							cc.t.Fatalf("findings at %s = %+v, want one", h.name, d.Findings)
						}
						expect.Has(cc.t, "finding at "+h.name, d.Findings[0],
							expect.Values{"Check": c.want[0], "Nodes": []string{"n1", "n2"}})
						continue
					}
					cc.found(d, c.want)
				}
			})
		})
	}
}

func TestDoctorNamesWhoGetsNoLease(t *testing.T) {
	inCluster(t, 2, doctorLimit, 1, func(cc *checkedCluster) {
		sieves := cc.sieves()
		cc.start(3)
		leader := cc.hosts[0].node().Inspect().Info().Leader
		others := slices.DeleteFunc(slices.Clone(cc.hosts), func(h *host) bool { return h.name == leader })
		deaf := others[0]
		drop := func(to string, packet []byte) bool { return to == deaf.addr || isForARelay(packet) }
		sieves[leader].drop.Store(&drop)
		time.Sleep(2 * time.Second)
		cc.found(others[1].doctor(),
			[2]string{"lease", deaf.name + " ... no lease ... " + leader},
			[2]string{"membership", deaf.name + " ... not in"},
			[2]string{"packets", "at " + deaf.name})
	})
}

// The doctor finds a crashed member, a limit with two definitions, a missing limit, and settings that differ.
func TestDoctorNamesWhoIsGoneOrDiffers(t *testing.T) {
	inCluster(t, 3, doctorLimit, 1, func(cc *checkedCluster) {
		cc.tune = func(c *jatah.Config) {
			c.Expect, c.Grace = 4, 10*time.Second
			if c.Node == "n2" {
				c.Expect = 0
			}
		}
		cc.add(4)
		for _, h := range cc.hosts {
			h.open()
		}
		cc.together(30*time.Second, 4)
		time.Sleep(3 * time.Second)
		other := doctorLimit
		other.Burst++
		for i, l := range []jatah.Limit{other, {Name: "login", Rate: jatah.PerMinute(5)}} {
			testnode.Limit(t, cc.hosts[i].node(), l)
		}
		cc.hosts[3].crash()
		cc.together(gossipTime, 3)
		time.Sleep(2 * time.Second)
		cc.found(cc.hosts[1].doctor(),
			[2]string{"limits", "api ... on n1, ... on n2 and n3"},
			[2]string{"limits", "login ... on n2 ... not on n1 and n3"},
			[2]string{"settings", "cluster.expect ... n1 and n3: 4 ... n2: 0"},
			[2]string{"members", "n4 ... taken over"})
		time.Sleep(20 * time.Second) // longer than grace
		d := cc.hosts[0].doctor()
		if !slices.ContainsFunc(d.Findings, func(f inspect.Finding) bool {
			return f.Check == "members" && substr.InOrder(f.Problem, "3 of ... 4")
		}) {
			t.Errorf("after grace: %+v", d.Findings)
		}
	})
}
