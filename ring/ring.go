package ring

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/buraksezer/consistent"
)

// DefaultPartitions is the default of Config.Partitions. It is a prime. With 100 members, each still has 2 to 4.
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
	owner   []int32  // by partition: index into members; empty without members

	// The backups of an owner's partitions are found at the first question about one of them.
	mu     sync.Mutex
	circle *consistent.Consistent // has all members while mu is free
	backup []int32                // by partition: index into members, or notFound
}

// notFound stands for a backup that nobody has asked for.
const notFound = -1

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
	if len(sorted) == 0 {
		return r, nil
	}
	points := make([]consistent.Member, len(sorted))
	for i := range points {
		points[i] = r.point(int32(i))
	}
	r.circle = consistent.New(points, consistent.Config{
		Hasher:            seeded(cfg.Seed),
		PartitionCount:    cfg.Partitions,
		ReplicationFactor: Replication,
		Load:              Load,
	})
	r.owner = make([]int32, cfg.Partitions)
	for p := range r.owner {
		r.owner[p] = r.ownerOnCircle(p)
	}
	r.backup = slices.Repeat([]int32{notFound}, cfg.Partitions)
	return r, nil
}

// point is a member as the library sees it, with its index so that the answer needs no search.
type point struct {
	name  string
	index int32
}

func (p point) String() string { return p.name }

func (r *Ring) point(member int32) point { return point{r.members[member], member} }

func (r *Ring) ownerOnCircle(p int) int32 { return r.circle.GetPartitionOwner(p).(point).index }

// findBackups finds the backups of one owner's partitions. It takes the owner off the circle for a moment.
// A new circle would cost far more, because the library sorts all points after each member.
func (r *Ring) findBackups(owner int32) {
	r.circle.Remove(r.members[owner])
	for p := range r.owner {
		if r.owner[p] == owner {
			r.backup[p] = r.ownerOnCircle(p)
		}
	}
	r.circle.Add(r.point(owner))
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
// The first question about any partition of an owner places all partitions anew. Later ones are look-ups.
func (r *Ring) Backup(p int) (string, bool) {
	if p < 0 || p >= len(r.owner) || len(r.members) < 2 {
		return "", false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.backup[p] == notFound {
		r.findBackups(r.owner[p])
	}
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
