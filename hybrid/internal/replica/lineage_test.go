package replica

import (
	"slices"
	"testing"
)

// step is a view of a trio. Only the stores in alive get it.
type step struct {
	owner, backup string
	crashes       []string // the view removes them
	alive         []string
}

// follow gives the views to the stores, of which a was the owner and b the backup. The last owner then stops waiting.
func (c *trio) follow(steps ...step) {
	last := step{owner: "a", backup: "b"}
	for _, next := range steps {
		c.epoch++
		for _, name := range next.alive {
			c.stores[name].Adopt(c.now, Change{View: ViewID{1, c.epoch}, Self: MemberID{Name: name}, Stayed: true,
				Owner:         func(int) MemberID { return MemberID{Name: next.owner} },
				Backup:        func(int) MemberID { return MemberID{Name: next.backup} },
				Former:        func(int) string { return "" },
				Crashed:       func(int) bool { return slices.Contains(next.crashes, last.owner) },
				BackupCrashed: func(int) bool { return slices.Contains(next.crashes, last.backup) },
				Crashes:       next.crashes})
		}
		c.run(keepBackupTicks / 4)
		last = next
	}
	c.run(keepBackupTicks / 2)
	c.stores[last.owner].OpenPartitions(c.now, ViewID{1, c.epoch}, true, true, 0)
}

func (c *trio) reportsLoss(store string) bool {
	p, _ := c.stores[store].Lock(0, c.now)
	defer p.Unlock()
	return p.LostAt() != 0
}

// a is dead all the time, but the first view only takes its partitions.
func TestRecordsOutliveAnOwnerThatIsReplacedBeforeItIsRemoved(t *testing.T) {
	for _, backup := range []string{"a", "b"} {
		c, alive := newTrio(t), []string{"b", "c"}
		c.put("a", 10, "x")
		c.settle()
		c.follow(step{owner: "c", backup: backup, alive: alive},
			step{owner: "c", backup: "b", crashes: []string{"a"}, alive: alive})
		c.has("c", 10, "x", true)
		if c.reportsLoss("c") {
			t.Errorf("with the backup %s, c says that records are lost", backup)
		}
	}
}

func TestAFormerBackupKnowsWhenLaterChangesAreLost(t *testing.T) {
	c := newTrio(t)
	c.put("a", 10, "x")
	c.settle()
	c.follow(step{owner: "a", backup: "c", alive: []string{"a", "b", "c"}},
		step{owner: "a", backup: "d", crashes: []string{"c"}, alive: []string{"b"}},
		step{owner: "b", crashes: []string{"a"}, alive: []string{"b"}})
	c.has("b", 10, "x", true)
	if !c.reportsLoss("b") {
		t.Error("b says that no record is lost")
	}
}
