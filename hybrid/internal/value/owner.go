// Package value keeps the values of the Redis port at the owners of their keys. It knows no command.
//
// Owner.Run lets a keyspace.Program work on a transaction (tx.go). Values are records (record.go) in the same store as
// the keys of limits, so they are backed up, handed over and saved in the same way.
// A node may count on credit in a busy counter: grant.go has the owner's side of that, and credit.go the node's.
// All times are nanoseconds of this node's clock.
package value

import (
	"sync"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/keyspace"
)

// Config is what an Owner needs.
type Config struct {
	Store      *replica.Store
	Partitions int
	Program    keyspace.Program
	Now        func() int64
	CreditTTL  int64

	// Room says whether so many keys and bytes more may be stored in a partition.
	Room func(partition, keys, bytes int, now int64) bool
	// Crowded says that room is scarce, so deleted and expired values must not hold it for long.
	Crowded func(partition int) bool
	// Hurry sends a key to its backup before the next tick.
	Hurry func(partition int, key string)
	// Throttled says whether a limit of the port has counted the key. With reset, that limit forgets the key.
	Throttled func(key string, reset bool) bool
}

// Owner runs programs on the values that this node owns. It is safe for concurrent use.
type Owner struct {
	cfg Config
	// A program holds the lock of its slot, but not that of its partition. So a slow script stops no limit or backup.
	slots [keyspace.Slots]sync.Mutex
}

// NewOwner returns an owner.
func NewOwner(cfg Config) *Owner { return &Owner{cfg: cfg} }

// Partition returns the partition of a slot. Neighbours stay together, so cluster clients get few ranges.
func Partition(slot, partitions int) int { return slot * partitions / keyspace.Slots }

// Run carries out a request of the process from, and appends the program's answer to reply.Body.
// Without done, the program has changed nothing. The caller then passes the recalls on, and tries again in a moment.
func (o *Owner) Run(from uint64, r *Request, reply *Reply) (recalls []Recall, done bool) {
	o.slots[r.Slot].Lock()
	defer o.slots[r.Slot].Unlock()
	t := transactions.Get().(*tx)
	defer t.free()
	t.owner, t.slot, t.partition, t.now = o, r.Slot, Partition(r.Slot, o.cfg.Partitions), o.cfg.Now()
	if len(r.Spent) > 0 {
		t.settle(from, r)
	}
	settled := t.Savepoint()
	if len(r.Body) > 0 {
		reply.Body = o.cfg.Program(t, r.Body, reply.Body)
	}
	if len(t.recalls) > 0 {
		t.Rollback(settled)
		t.keepCalm()
	} else if r.Want > 0 {
		t.grant(from, r, reply)
	}
	return t.recalls, t.commit() && len(t.recalls) == 0
}
