package replica

import "slices"

// maxLineage bounds each list of a lineage. A lineage normally starts anew long before that, when this node receives
// all records. It gets this long only at a backup that has no memory to receive them.
const maxLineage = 8

// lineage lists the owners that a partition has had since this node last received all its records.
//
// Knowing the last owner is not enough. One view may take a partition from an owner that is already dead, and only a
// later view removes that owner: for example when a node joins just after a crash, or when the nodes of a zone are
// removed one by one. The new owner then gets no handoff, and needs the records of the former backup.
type lineage struct {
	followed []string // the owners whose changes this node has received
	missed   []string // the owners that sent their changes to another backup

	missedCrashed bool // one of the owners in missed has crashed
	backupCrashed bool // the backup of one of the owners in missed has crashed
}

// lineageAfter returns the lineage of a node that had this role until the change.
//
// An owner that has all records starts a new lineage. A node that was not the owner adds the last owner: to followed if
// its own records were up to date, and otherwise to missed. The crash of any listed owner makes this node hand off what
// it has (ownerCrashed). If a missed owner and a backup have both crashed, the changes that this node has missed may be
// lost, so its records must not pass as complete (lostChanges).
func (r *role) lineageAfter(c *Change) lineage {
	l := r.lineage
	switch {
	case r.state.owns() && r.state.upToDate():
		return lineage{}
	case r.state.owns():
		// This node was still waiting for the records of the listed owners, so the lineage stays as it is.
	case r.state.upToDate() || r.handoff.newest():
		l.followed = withOwner(l.followed, r.owner.Name)
	default:
		l.missed = withOwner(l.missed, r.owner.Name)
		l.backupCrashed = l.backupCrashed || c.BackupCrashed(r.id)
		// An owner that crashes while it receives a handoff may have had no backup yet, so that counts as the crash of its
		// backup too.
		receiverCrashed := r.handsOff() && c.Crashed(r.id)
		l.backupCrashed = l.backupCrashed || receiverCrashed
	}
	l.missedCrashed = l.missedCrashed || c.anyCrashed(l.missed)
	return l
}

func withOwner(owners []string, name string) []string {
	if slices.Contains(owners, name) {
		return owners
	}
	if len(owners) == maxLineage {
		owners = owners[1:]
	}
	return append(slices.Clip(owners), name)
}

// ownerCrashed reports whether the change removes one of the owners without a handoff.
func (l *lineage) ownerCrashed(c *Change) bool {
	//jatah:mutant crash-of-former-owner-starts-handoff
	return c.anyCrashed(l.followed) || c.anyCrashed(l.missed)
}

// lostChanges reports whether crashes have destroyed both replicas of changes that this node has missed.
func (l *lineage) lostChanges() bool { return l.missedCrashed && l.backupCrashed }

func (c *Change) anyCrashed(names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return slices.Contains(c.Crashes, name) })
}
