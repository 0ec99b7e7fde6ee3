package ring

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/buraksezer/consistent"

	"github.com/jatah-io/jatah/internal/lib/convert"
)

// DefaultPartitions is the default of Config.Partitions. It is a prime. With 100 members, each still has 2 to 4.
const DefaultPartitions = 271

// maxPartitions keeps a mistyped setting from exhausting the memory of every node.
const maxPartitions = 1 << 20

// These constants decide who owns a partition, so nodes compare them before they join.
const (
	// Load bounds the partitions of one member, as a multiple of Partitions/members.
	// A value nearer to 1 would balance better, but move more partitions on a change.
	Load = 1.25
	// Replication is the number of points that each member has on the circle. More would be slower to build.
	Replication = 20
)

// The errors of [New] and [Config.Validate] wrap these values. Callers only report the errors, so none is exported.
var (
	// errPartitions means that the number of partitions is out of range.
	errPartitions = errors.New("ring: bad number of partitions")
	// errMember means that a member's name is empty.
	errMember = errors.New("ring: bad member")
)

// Config configures a ring. It must be the same on all nodes of a cluster. The zero value selects the defaults and seed
// 0.
type Config struct {
	// Partitions is the number of groups that keys are hashed into, 1 to 2^20; 0 means 271. More partitions balance better
	// but make each membership change more expensive.
	Partitions int
	// Seed is mixed into the hashes of keys, partitions and members. Any value is valid, including 0.
	Seed uint64
}

// Validate returns the errors of [New] that do not depend on the members, so that a node detects an invalid setting at
// startup rather than when the cluster grows.
func (c Config) Validate() error {
	if c.Partitions < 0 || c.Partitions > maxPartitions {
		return fmt.Errorf("%w: %d, want 1 to %d", errPartitions, c.Partitions, maxPartitions)
	}
	return nil
}

// Ring is an immutable map from partitions to their owners and backups. Create it with [New], and do not copy it. It is
// safe for concurrent use. The zero value has no partitions and no members.
type Ring struct {
	cfg     Config
	members []string // sorted, distinct
	owner   []string // by partition; empty without members

	// Backups are computed lazily, for all partitions of one owner at a time. mu guards the fields below.
	mu     sync.Mutex
	circle *consistent.Consistent // has all members while mu is free
	backup []string               // by partition; "" until it is requested
}

// New builds a ring of the given members, ignoring order and duplicates. An empty list gives a valid ring without
// owners. New does not retain the slice.
func New(cfg Config, members []string) (*Ring, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.Partitions = cmp.Or(cfg.Partitions, DefaultPartitions)
	sorted := slices.Compact(slices.Sorted(slices.Values(members)))
	if len(sorted) > 0 && sorted[0] == "" {
		return nil, fmt.Errorf("%w: empty name, give each node a unique name", errMember)
	}
	r := &Ring{cfg: cfg, members: sorted}
	if len(sorted) == 0 {
		return r, nil
	}
	points := convert.All(sorted, func(name string) consistent.Member { return point(name) })
	r.circle = consistent.New(points, consistent.Config{
		Hasher:            seeded(cfg.Seed),
		PartitionCount:    cfg.Partitions,
		ReplicationFactor: Replication,
		Load:              Load,
	})
	r.owner = make([]string, cfg.Partitions)
	for p := range r.owner {
		r.owner[p] = r.ownerOnCircle(p)
	}
	r.backup = make([]string, cfg.Partitions)
	return r, nil
}

// point is the name of a member. It implements consistent.Member.
type point string

func (p point) String() string { return string(p) }

func (r *Ring) ownerOnCircle(p int) string { return r.circle.GetPartitionOwner(p).String() }

// findBackups computes the backups of one owner's partitions by temporarily removing the owner from the circle.
// Building a new circle would cost far more, because the library sorts all points after adding each member.
func (r *Ring) findBackups(owner string) {
	r.circle.Remove(owner)
	for p := range r.owner {
		if r.owner[p] == owner {
			r.backup[p] = r.ownerOnCircle(p)
		}
	}
	r.circle.Add(point(owner))
}

// Owner returns the member that owns partition p. It returns false if the ring is empty or p is out of range.
func (r *Ring) Owner(p int) (string, bool) {
	if p < 0 || p >= len(r.owner) {
		return "", false
	}
	return r.owner[p], true
}

// Backup returns the member that would own partition p if its owner left. It returns false if there is no other member
// or p is out of range. The first call for any partition of an owner recomputes the placement, and later calls are
// lookups.
func (r *Ring) Backup(p int) (string, bool) {
	if p < 0 || p >= len(r.owner) || len(r.members) < 2 {
		return "", false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.backup[p] == "" {
		r.findBackups(r.owner[p])
	}
	return r.backup[p], true
}

// Members returns a sorted copy of the member names.
func (r *Ring) Members() []string { return slices.Clone(r.members) }
