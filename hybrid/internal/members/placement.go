package members

import (
	"slices"

	"github.com/jatah-io/jatah/hybrid/internal/lease"
	"github.com/jatah-io/jatah/ring"
)

// placement gives each partition its owner and its backup under one member table.
//
// The ring places its own partitions. All partitions behind them go to the member that joined first, and their backup
// is the member that joined next. So a join never moves them, and they move only to the member that has a copy.
type placement struct {
	ring    *ring.Ring
	seniors []string // the members of the ring, in the order in which they joined
}

// placementOf places the partitions on the members that do not leave. seniority is that of a lease.Table.
func (m *Members) placementOf(members []lease.Entry, seniority []string) *placement {
	var names []string
	for _, e := range members {
		if !e.Leaving {
			names = append(names, e.Name)
		}
	}
	r, err := ring.New(m.cfg.Ring, names)
	if err != nil {
		m.cfg.Log.Error("the member table gives no ring", "err", err)
		r, _ = ring.New(ring.Config{Partitions: m.cfg.Ring.Partitions}, nil)
	}
	seniors := slices.DeleteFunc(seniority, func(name string) bool { return !r.Has(name) })
	return &placement{ring: r, seniors: seniors}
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
	name, _ := p.ring.Backup(partition)
	return name
}

func (p *placement) senior(rank int) string {
	if rank >= len(p.seniors) {
		return ""
	}
	return p.seniors[rank]
}
