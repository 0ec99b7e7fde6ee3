package simnet

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"time"
)

// Link names one direction between two addresses.
type Link struct{ From, To string }

// Stats counts the traffic of one link or of all links. A write to a stream counts as a packet, because it costs a
// host about as much as a datagram does. TCP's own segments, such as acknowledgements, are not counted.
//
// Each datagram and each duplicate is counted in exactly one of Delivered, Lost, Cut, Overflow, Nobody, Muted and
// InFlight:
//
//	Packets - StreamWrites + Duplicated = Delivered + Lost + Cut + Overflow + Nobody + Muted + InFlight
type Stats struct {
	Packets      uint64 // datagrams sent, and writes to streams
	Bytes        uint64 // of these packets
	StreamWrites uint64 // the streams' part of Packets; a write that waits for the window counts once for each piece
	StreamBytes  uint64 // the streams' part of Bytes
	Duplicated   uint64 // extra copies created
	Delivered    uint64 // put into a socket buffer
	Lost         uint64 // dropped by Conditions.Loss
	Cut          uint64 // dropped by Cut, Partition or Isolate
	Overflow     uint64 // dropped by a full socket buffer
	Nobody       uint64 // dropped because the address has no host
	Muted        uint64 // sent by a paused host
	InFlight     uint64 // not yet arrived
	Dials        uint64 // connection attempts
	Connected    uint64 // of these, established
}

// Dropped is the number of datagrams and copies that were not delivered and never will be.
func (s Stats) Dropped() uint64 { return s.Lost + s.Cut + s.Overflow + s.Nobody + s.Muted }

func (s *Stats) countWrite(size int) {
	s.Packets++
	s.Bytes += uint64(size)
	s.StreamWrites++
	s.StreamBytes += uint64(size)
}

func (s *Stats) add(o Stats) {
	s.Packets += o.Packets
	s.Bytes += o.Bytes
	s.Duplicated += o.Duplicated
	s.Delivered += o.Delivered
	s.Lost += o.Lost
	s.Cut += o.Cut
	s.Overflow += o.Overflow
	s.Nobody += o.Nobody
	s.Muted += o.Muted
	s.InFlight += o.InFlight
	s.Dials += o.Dials
	s.Connected += o.Connected
	s.StreamWrites += o.StreamWrites
	s.StreamBytes += o.StreamBytes
}

// Stats returns the sums over all links.
func (n *Network) Stats() Stats {
	n.mu.Lock()
	defer n.mu.Unlock()
	var sum Stats
	for _, l := range n.links {
		sum.add(l.stats)
	}
	return sum
}

// LinkStats returns the counts of one direction between two addresses.
func (n *Network) LinkStats(from, to string) Stats {
	n.mu.Lock()
	defer n.mu.Unlock()
	if l := n.links[Link{canonical(from), canonical(to)}]; l != nil {
		return l.stats
	}
	return Stats{}
}

// Links lists all directions that were ever used or configured, sorted.
func (n *Network) Links() []Link {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.SortedFunc(maps.Keys(n.links), func(a, b Link) int {
		return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To))
	})
}

// link is the state of one direction, guarded by the network's mutex.
type link struct {
	Link
	own     *Conditions // nil: the network's
	cut     bool
	stats   Stats
	packets *rand.Rand // randomness for packets
	stream  *rand.Rand // randomness for streams
}

func (c Conditions) delay(r *rand.Rand) time.Duration {
	d := between(r, c.DelayMin, c.DelayMax)
	late := r.Float64() < c.Straggle
	extra := between(r, c.StraggleMin, c.StraggleMax) // always drawn: see WriteTo
	if late {
		d += extra
	}
	return d
}

// streamDelay returns the delay of a stream segment, including retransmissions.
func (l *link) streamDelay(c Conditions) time.Duration {
	d := between(l.stream, c.DelayMin, c.DelayMax)
	for rto := minRTO; l.stream.Float64() < c.Loss && rto < maxRTO; rto *= 2 {
		d += rto
	}
	return d
}

func between(r *rand.Rand, lo, hi time.Duration) time.Duration {
	return lo + time.Duration(r.Float64()*float64(hi-lo))
}
