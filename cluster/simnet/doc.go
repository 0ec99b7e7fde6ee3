// Package simnet is a network in memory. Whole clusters run on it inside a testing/synctest bubble. It is part of
// Jatah's supported API: docs/how-to/test-under-faults.md shows how to test your own limits with it.
//
// A test makes a [Network] from a seed and gives each node a [Transport]. Then it adds loss or delay and breaks links,
// in virtual time. The nodes may be Jatah nodes or plain memberlists:
//
//	func TestClusterSurvivesAPartition(t *testing.T) {
//		synctest.Test(t, func(t *testing.T) {
//			defer time.Sleep(time.Minute) // last of all: memberlist's probes outlast Shutdown
//			n := simnet.New(1)            // inside the bubble
//			var nodes []*memberlist.Memberlist
//			for _, addr := range []string{"10.0.0.1:7946", "10.0.0.2:7946", "10.0.0.3:7946"} {
//				tr, err := n.Transport(addr)
//				if err != nil {
//					t.Fatal(err)
//				}
//				cfg := memberlist.DefaultLANConfig()
//				cfg.Name, cfg.Transport = addr, tr
//				cfg.LogOutput = io.Discard
//				m, err := memberlist.Create(cfg)
//				if err != nil {
//					t.Fatal(err)
//				}
//				defer m.Shutdown()
//				if _, err := m.Join([]string{"10.0.0.1:7946"}); err != nil {
//					t.Fatal(err)
//				}
//				nodes = append(nodes, m)
//			}
//			n.Set(simnet.Conditions{Loss: 0.01, DelayMin: time.Millisecond, DelayMax: 5 * time.Millisecond})
//			n.Partition([]string{"10.0.0.1:7946", "10.0.0.2:7946"}, []string{"10.0.0.3:7946"})
//			time.Sleep(time.Minute) // virtual: takes some milliseconds
//			if got := nodes[0].NumMembers(); got != 2 {
//				t.Errorf("the majority sees %d members, want 2", got)
//			}
//			n.Heal()
//		})
//	}
//
// A bubble cannot end while its goroutines wait. So shut down every node, and then let some virtual time pass. A
// running probe ends only with its timeout.
//
// # Words
//
//   - host: the holder of an address, through a Transport.
//   - link: one direction between two addresses.
//   - conditions: the loss and delay of a link.
//   - cut: a link that drops everything. [Network.Partition] and [Network.Isolate] cut many links.
//   - path: both directions of a pair, which a stream needs.
//
// # What is modelled
//
// Packets are UDP datagrams. The conditions lose, double, delay and reorder them. A cut drops them when they are sent
// or when they would arrive. A full socket buffer of 1500 packets drops them too. A packet goes to the host that holds
// the address when the packet arrives.
//
// Streams are TCP connections with a window of 64 KiB. Their bytes arrive complete and in order. Loss slows a stream
// down, and a cut in either direction stalls it. Deadlines work at any time. A dial takes a round trip. It is refused
// if no host listens, and times out if the path is cut.
//
// [Network.Pause] models a stopped process, and [Network.Crash] a killed one. Isolate followed by Crash models a power
// cut. For a restart, call [Network.Transport] with the same or another address.
//
// # Guarantees
//
//   - No call waits while it holds a lock, so the bubble's clock never gets stuck here.
//   - The fate of the n-th packet of a link follows from the seed, the two addresses and the
//     conditions at that time, whatever happens on other links.
//   - Packets due at the same moment arrive in the order in which they were sent.
//   - Every packet is accounted for, see [Stats].
//   - The network has one timer and no lasting goroutines. No event or connection is left after all transports are shut
//     down.
//
// # Not guaranteed
//
//   - A whole run is not replayed exactly: which goroutine of a bubble runs first is the
//     scheduler's choice, and memberlist draws random numbers of its own. Assert invariants,
//     not traces.
//   - The goroutines and timers of a paused or crashed host keep running. Their packets are dropped, but they see time
//     pass.
//   - Bandwidth is unlimited. Packets of all sizes up to 65507 bytes are treated alike.
//
// It also works outside of a bubble, in real time.
package simnet
