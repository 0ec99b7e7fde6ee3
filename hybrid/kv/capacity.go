package kv

import (
	"github.com/jatah-io/jatah/hybrid/internal/keytable"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/budget"
)

// A backup stores everything that it receives, and clients can choose keys that have the same backup. So each owner
// limits itself to its share of the backup's capacity for values, assuming that their budgets are equal.

// A backupGroup is a set of partitions that have the same backup.
type backupGroup struct {
	size  int64 // the number of partitions
	owned []int // the partitions among them that this node owns
}

// SetView groups the partitions by their backups in a new membership view. Only the engine calls it.
func (v *Values) SetView(c *replica.Change) {
	first, count := v.partitions()
	byPartition := make([]*backupGroup, first+count)
	byBackup := map[replica.MemberID]*backupGroup{}
	for p := first; p < first+count; p++ {
		backup := c.Backup(p)
		if byBackup[backup] == nil {
			byBackup[backup] = new(backupGroup)
		}
		group := byBackup[backup]
		group.size++
		if c.Owner(p) == c.Self {
			group.owned = append(group.owned, p)
		}
		byPartition[p] = group
	}
	v.backupGroups.Store(&byPartition)
}

// freeAtBackup returns the unused and the total bytes of this node's share at the backup of a partition.
func (v *Values) freeAtBackup(partition int) (free, share int64) {
	share = v.cfg.Budget.ForValues(v.part())
	groups := v.backupGroups.Load()
	if groups == nil || len((*groups)[partition].owned) == 0 { // no backup, or another node's partition
		return share, share
	}
	group := (*groups)[partition]
	share = share / group.size * int64(len(group.owned))
	free = share
	for _, p := range group.owned {
		free -= v.cfg.Owner.Store.ValueBytes(p)
	}
	return free, share
}

// part is where the budget counts the records that this node owns.
func (v *Values) part() budget.Part {
	if v.cfg.Network == nil {
		return budget.Records
	}
	return budget.Owned
}

// fits reports whether values may store so many more keys and bytes in a partition. It takes no lock.
func (v *Values) fits(partition, keys, bytes int) bool {
	size := keytable.Size(keys, bytes)
	free, _ := v.freeAtBackup(partition)
	return size <= free && v.cfg.Budget.FitsValues(v.part(), size)
}

// halfFull reports whether capacity is so scarce that deleted and expired values must not hold it for long.
func (v *Values) halfFull(partition int) bool {
	free, share := v.freeAtBackup(partition)
	return free < share/2 || v.cfg.Budget.CrowdedForValues(v.part())
}
