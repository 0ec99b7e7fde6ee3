//go:build system

package process

import (
	"errors"
	"sync"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/netlab"
)

// claiming is held while a lab is claimed, because the search for abandoned labs tries their locks.
var claiming sync.Mutex

// newLab makes the network, or skips the test where that is not possible.
func newLab(t *testing.T, nodes int) *netlab.Lab {
	t.Helper()
	needProcesses(t)
	claiming.Lock()
	l, err := netlab.New("jatah-test", nodes)
	claiming.Unlock()
	switch {
	case errors.Is(err, netlab.ErrUnavailable):
		t.Skip(err)
	case err != nil:
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	return l
}

// apply makes these the only faults, and returns how many packets those before have dropped.
func (r *rig) apply(drops ...netlab.Drop) uint64 {
	r.t.Helper()
	dropped, err := r.lab.Apply(drops...)
	if err != nil {
		r.t.Fatal(err)
	}
	return dropped
}

// isolation returns the faults that cut node i off from the others. The lab counts its nodes from 1.
func (r *rig) isolation(i int) []netlab.Drop {
	var others []int
	for _, j := range r.except(i) {
		others = append(others, j+1)
	}
	return netlab.Between([]int{i + 1}, others, 1)
}
