package hybrid

import (
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/keytable"
)

// A backup stores all that it gets, and clients can choose keys that have the same backup.
// So each owner keeps to its part of the backup's room for values and throttles.
// It assumes that all nodes have its budget.

// backupGroup is the partitions that have the same backup.
type backupGroup struct {
	size  int64 // the number of partitions
	owned []int // the partitions among them that this node owns
}

// setTable groups the partitions of values by their backups.
func (v *Values) setTable(c *replica.Change) {
	byPartition := make([]*backupGroup, v.e.cfg.partitions())
	byBackup := map[replica.Member]*backupGroup{}
	first, count := v.partitions()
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

// freeAtBackup returns the bytes that this node may still send to the backup of a partition, and all that it may send.
func (v *Values) freeAtBackup(partition int) (free, all int64) {
	all = v.e.budget.ForValues(v.part())
	groups := v.backupGroups.Load()
	if groups == nil || len((*groups)[partition].owned) == 0 { // without a backup, or not this node's to decide
		return all, all
	}
	group := (*groups)[partition]
	all = all / group.size * int64(len(group.owned))
	free = all
	for _, p := range group.owned {
		free -= v.e.owner.Store.ValueBytes(p)
	}
	return free, all
}

// part is where the budget counts the records that this node owns.
func (v *Values) part() budget.Part {
	if v.e.alone() {
		return budget.Records
	}
	return budget.Owned
}

// fits says whether values and throttles may store so many more keys and bytes in a partition. It takes no lock.
func (v *Values) fits(partition, keys, bytes int) bool {
	size := keytable.Size(keys, bytes)
	free, _ := v.freeAtBackup(partition)
	return size <= free && v.e.budget.RoomForValues(v.part(), int64(keys), size)
}

// hasRoom is value.Config.HasRoom.
func (v *Values) hasRoom(partition, keys, bytes int, now int64) bool {
	e := v.e
	if !e.withEviction(func() bool { return v.fits(partition, keys, bytes) }) {
		e.overflow.lastAt.Store(now)
		e.stats.Overflowed[OverflowDeny].Add(1)
		return false
	}
	return true
}

// crowded is value.Config.Crowded.
func (v *Values) crowded(partition int) bool {
	free, all := v.freeAtBackup(partition)
	return free < all/2 || v.e.budget.CrowdedForValues(v.part())
}

// roomForThrottle is owner.Config.RoomForThrottle.
func (v *Values) roomForThrottle(partition, bytes int, now int64) bool {
	fits := v.fits(partition, 1, bytes)
	if !fits {
		v.throttlesFullAt.Store(now)
	}
	return fits
}

// throttlesFullFor is how long the throttles count as full after a key has found no room.
const throttlesFullFor = int64(10 * time.Second)

// throttlesFull says that keys of throttles have lately found no room. Their uses on standing credit would be lost.
func (v *Values) throttlesFull(now int64) bool {
	at := v.throttlesFullAt.Load()
	return at != 0 && now < at+throttlesFullFor
}
