package ring

import (
	"errors"
	"fmt"
	"slices"
	"sync"
)

// DefaultPartitions is the default of Config.Partitions. It is a prime. With 100 members, none has more than 4.
const DefaultPartitions = 271

// maxPartitions keeps a mistyped setting from eating the memory of every node.
const maxPartitions = 1 << 20

// These constants decide who owns a partition, so nodes compare them before they join.
const (
	// Load bounds the partitions of one member, as a multiple of Partitions/members.
	// A value nearer to 1 would balance better, but move more partitions on a change.
	Load = 1.25
	// Replication is the number of points that each member has on the circle. More would be slower to build.
	Replication = 20
)

// Errors of [New] and [Config.Validate], to be matched with errors.Is.
var (
	// ErrPartitions: the number of partitions is out of range.
	ErrPartitions = errors.New("ring: bad number of partitions")
	// ErrMember: a member has no name.
	ErrMember = errors.New("ring: bad member")
)

// Config says how a ring is made. All nodes of a cluster must use the same. The zero
// value means the defaults and seed 0. It is copied and never changed.
type Config struct {
	// Partitions is the number of groups that keys are hashed into, 1 to 2^20; 0 means 271.
	// More partitions balance better and cost more at each change of the members.
	Partitions int
	// Seed is mixed into every hash: of keys, partitions and members. Any value, also 0.
	Seed uint64
}

func (c Config) withDefaults() Config {
	if c.Partitions == 0 {
		c.Partitions = DefaultPartitions
	}
	return c
}

// Validate returns the errors of [New] that do not depend on the members. So a node finds a wrong setting at its start,
// and not when the cluster grows.
func (c Config) Validate() error {
	c = c.withDefaults()
	if c.Partitions < 1 || c.Partitions > maxPartitions {
		return fmt.Errorf("%w: %d, want 1 to %d", ErrPartitions, c.Partitions, maxPartitions)
	}
	return nil
}

// Ring is an immutable table: partition -> owner and backup. Make it with [New], pass it by
// pointer. Safe for concurrent use. The zero value has no partitions and no members.
type Ring struct {
	cfg     Config
	members []string // sorted, distinct
	circle  circle
	owner   []int32 // by partition: index into members; empty without members

	// Backups cost another table per owner, and most callers want those of one owner only
	// (their own node), so they are found at the first question. backupOnce[m] guards backup[p]
	// for the partitions p that m owns, and no others.
	backupOnce []sync.Once
	backup     []int32
}

// New builds the ring of these members. Order and repetitions do not matter. An empty list gives a valid ring without
// owners. The slice is not kept.
func New(cfg Config, members []string) (*Ring, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	sorted := slices.Clone(members)
	slices.Sort(sorted)
	sorted = slices.Compact(sorted)
	if len(sorted) > 0 && sorted[0] == "" {
		return nil, fmt.Errorf("%w: empty name, give each node a name of its own", ErrMember)
	}
	r := &Ring{cfg: cfg, members: sorted}
	if len(sorted) > 0 {
		r.circle = newCircle(cfg, sorted)
		r.owner = r.circle.assign()
		r.backupOnce = make([]sync.Once, len(sorted))
		r.backup = make([]int32, cfg.Partitions)
	}
	return r, nil
}

// Partitions is the number of partitions.
func (r *Ring) Partitions() int { return r.cfg.Partitions }

// Partition is the partition of a key's hash, 0 to Partitions-1.
func (r *Ring) Partition(hash uint64) int {
	if r.cfg.Partitions == 0 {
		return 0
	}
	return int(hash % uint64(r.cfg.Partitions))
}

// Owner is the member that owns partition p. It is false when the ring has no members or
// no such partition.
func (r *Ring) Owner(p int) (string, bool) {
	if p < 0 || p >= len(r.owner) {
		return "", false
	}
	return r.members[r.owner[p]], true
}

// Backup is the member that would own partition p if its owner left: Owner(p) of a ring of
// the other members. It is false when there is no other member or no such partition.
// The first question about any partition of an owner builds a table, in one pass over the partitions.
// Later ones are look-ups.
func (r *Ring) Backup(p int) (string, bool) {
	if p < 0 || p >= len(r.owner) || len(r.members) < 2 {
		return "", false
	}
	owner := r.owner[p]
	r.backupOnce[owner].Do(func() {
		for q, next := range r.circle.assign(owner) {
			if r.owner[q] == owner {
				r.backup[q] = next
			}
		}
	})
	return r.members[r.backup[p]], true
}

// Members are the members, sorted and distinct, in a slice of the caller's own.
func (r *Ring) Members() []string { return slices.Clone(r.members) }

// Len is the number of members.
func (r *Ring) Len() int { return len(r.members) }

// Has says whether name is a member.
func (r *Ring) Has(name string) bool {
	_, found := slices.BinarySearch(r.members, name)
	return found
}
