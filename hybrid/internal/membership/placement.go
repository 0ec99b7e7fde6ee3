package membership

import (
	"slices"

	"github.com/jatah-io/jatah/hybrid/internal/lease"
	"github.com/jatah-io/jatah/ring"
)

// maxZoneRings is the number of zones up to which each gets a ring of the others. A ring is costly in a large cluster.
const maxZoneRings = 6

// placement gives each partition its owner and its backup under one member table.
//
// The ring places its own partitions. Their backup is the member that would own them without the owner's whole zone.
// So it takes over when that zone fails, and stays the same while the members of that zone come and go.
// With one zone, or with many, the backup is the ring's own. If that one shares one of many zones with the owner, a
// member of another zone replaces it.
//
// All partitions behind those of the ring go to the first member by seniority, and their backup is the second.
// So a join never moves them, and they move only to the member that has a copy.
type placement struct {
	ring    *ring.Ring
	seniors []string // the members of the ring, in the order of lease.Table.Seniority

	zones   map[string]string     // by member; it lacks those that name none
	without map[string]*ring.Ring // by zone: the ring of all other members; see maxZoneRings
}

// placementOf places the partitions on the members that do not leave. seniority is that of a lease.Table.
func (m *Members) placementOf(members []lease.Entry, seniority []string) *placement {
	p := &placement{zones: map[string]string{}, without: map[string]*ring.Ring{}}
	var names []string
	sizes := map[string]int{}
	for _, e := range members {
		if e.Leaving {
			continue
		}
		names = append(names, e.Name)
		if e.Zone != "" {
			p.zones[e.Name] = e.Zone
			sizes[e.Zone]++
		}
	}
	p.ring = m.ringOf(names)
	p.seniors = slices.DeleteFunc(seniority, func(name string) bool { return !p.ring.Has(name) })
	for zone, size := range sizes {
		hasOthers := size < len(names)
		if hasOthers && len(sizes) <= maxZoneRings {
			inZone := func(name string) bool { return p.zones[name] == zone }
			p.without[zone] = m.ringOf(slices.DeleteFunc(p.ring.Members(), inZone))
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
	zone := p.zones[p.owner(partition)]
	if others := p.without[zone]; others != nil {
		name, _ := others.Owner(partition)
		return name
	}
	name, _ := p.ring.Backup(partition)
	sharesZone := zone != "" && p.zones[name] == zone
	if !sharesZone {
		return name
	}
	for i := range p.seniors {
		if other := p.seniors[(partition+i)%len(p.seniors)]; p.zones[other] != zone {
			return other
		}
	}
	return name // all members are in this zone
}

func (p *placement) senior(rank int) string {
	if rank >= len(p.seniors) {
		return ""
	}
	return p.seniors[rank]
}
