package inspector

import (
	"slices"
	"sync"

	"github.com/jatah-io/jatah/cluster"
)

// scaleDown remembers whether this node is the only stateful member because the others have left gracefully. Being
// alone is then no fault. The zero value is ready, and is safe for concurrent use.
type scaleDown struct {
	mu      sync.Mutex
	seq     uint64 // of the view seen last
	allLeft bool
}

// view records whether the other stateful members have all left gracefully.
func (s *scaleDown) view(v *cluster.View) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if v.Seq <= s.seq {
		return // views may arrive out of order
	}
	s.seq = v.Seq
	// A view lists a member that has left only for some minutes, so a view without others changes nothing.
	isOther := func(m cluster.Member) bool { return m.Name != v.Self && !m.IsInstance }
	if slices.ContainsFunc(v.Members, isOther) {
		s.allLeft = false
	} else if len(v.Lost) > 0 {
		s.allLeft = !slices.ContainsFunc(v.Lost, func(l cluster.Lost) bool { return !l.Left })
	}
}

func (s *scaleDown) happened() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.allLeft
}
