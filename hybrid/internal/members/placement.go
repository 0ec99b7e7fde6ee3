package members

import (
	"slices"
	"sync"

	"github.com/jatah-io/jatah/hybrid/internal/lease"
	"github.com/jatah-io/jatah/ring"
)

// placement gives each partition its owner and its backup under one member table.
//
// The ring places its own partitions. Their backup is the member that would own them without the owner's whole zone.
// So it takes over when that zone fails, and stays the same while the members of that zone come and go.
// If a zone has only one member, or has all of them, the backup is the member that would take over from the owner.
//
// All partitions behind those of the ring go to the first member by seniority, and their backup is the second.
// So a join never moves them, and they move only to the member that has a copy.
type placement struct {
	ring    *ring.Ring
	seniors []string // the members of the ring, in the order of lease.Table.Seniority

	// By member: the ring without its zone, which is built at first use. It is nil where the ring's own backup serves.
	otherZones map[string]func() *ring.Ring
}

// placementOf places the partitions on the members that do not leave. seniority is that of a lease.Table.
func (m *Members) placementOf(members []lease.Entry, seniority []string) *placement {
	var names []string
	zones := map[string][]string{}
	for _, e := range members {
		if !e.Leaving {
			names = append(names, e.Name)
			zones[e.Zone] = append(zones[e.Zone], e.Name)
		}
	}
	r := m.ringOf(names)
	seniors := slices.DeleteFunc(seniority, func(name string) bool { return !r.Has(name) })
	p := &placement{ring: r, seniors: seniors, otherZones: map[string]func() *ring.Ring{}}
	for zone, inside := range zones {
		if zone == "" || len(inside) == 1 || len(inside) == len(names) {
			continue
		}
		without := sync.OnceValue(func() *ring.Ring {
			isInside := func(name string) bool { return slices.Contains(inside, name) }
			return m.ringOf(slices.DeleteFunc(r.Members(), isInside))
		})
		for _, name := range inside {
			p.otherZones[name] = without
		}
	}
	return p
}

// ringOf returns the ring of these members, or an empty one if their names give none.
func (m *Members) ringOf(names []string) *ring.Ring {
	r, err := ring.New(m.cfg.Ring, names)
	if err != nil {
		m.cfg.Log.Error("the member table gives no ring", "err", err)
		r, _ = ring.New(ring.Config{Partitions: m.cfg.Ring.Partitions}, nil)
	}
	return r
}

// owner returns the name of a partition's owner, or "".
func (p *placement) owner(partition int) string {
	if partition >= p.ring.Partitions() {
		return p.senior(0)
	}
	name, _ := p.ring.Owner(partition)
	return name
}

// backup returns the name of a partition's backup, or "".
func (p *placement) backup(partition int) string {
	if partition >= p.ring.Partitions() {
		return p.senior(1)
	}
	if without := p.otherZones[p.owner(partition)]; without != nil {
		name, _ := without().Owner(partition)
		return name
	}
	name, _ := p.ring.Backup(partition)
	return name
}

func (p *placement) senior(rank int) string {
	if rank >= len(p.seniors) {
		return ""
	}
	return p.seniors[rank]
}
