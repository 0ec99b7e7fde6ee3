package replica

import (
	"testing"

	"github.com/jatah-io/jatah/internal/lib/budget"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// A node without max_memory may have stored any amount before, and an owner must take all of it.
func TestBeyondTheDefaultBoundOnlyBackupsAreRejected(t *testing.T) {
	for maxMemory, ownerRejects := range map[int64]bool{0: false, 448 << 20: true} {
		b := budget.Configured(0, maxMemory, 0)
		b.Add(budget.Owned, 2<<30)
		s := &Store{cfg: Config{Budget: b, HasStateFiles: true, ShuttingDown: func() bool { return false }}}
		expect.Equal(t, "a snapshot is rejected", s.overCapacity(b.Part(budget.Owned)), ownerRejects)
		var backup, owned Partition
		owned.state = open
		expect.Equal(t, "a handoff is rejected", s.rejects(&owned), ownerRejects)
		expect.Equal(t, "a backup is rejected", s.rejects(&backup), true)
	}
}
