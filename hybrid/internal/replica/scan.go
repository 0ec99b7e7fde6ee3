package replica

import (
	"context"

	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/keytable"
)

// scanStep is how many records a scan looks at before it unlocks the partition.
// The scan does not yield the processor then: on a busy node, each yield could cost it a whole time slice.
const scanStep = 512

// Scan shows the names of a partition's records to f, in no order and some perhaps twice. f runs under the lock, and
// must not keep key. pause runs after each step, without the lock.
// Scan returns false if this node does not decide for the partition all the time, or if ctx ends.
func (s *Store) Scan(ctx context.Context, partition int, f func(table, key string), pause func()) (whole bool) {
	var at keytable.Position
	for ctx.Err() == nil {
		p, decides := s.Lock(partition, s.cfg.Now())
		if !decides {
			p.Unlock()
			return false
		}
		done := p.Scan(&at, scanStep, f)
		p.Unlock()
		pause()
		if done {
			return true
		}
	}
	return false
}

// IsNote says that a table has the marks of cleared spaces or idempotency records, and no keys.
func IsInternal(table string) bool { return table == clearedSpaces || table == budget.MemoTable }
