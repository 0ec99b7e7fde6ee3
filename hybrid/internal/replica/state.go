package replica

import (
	"slices"

	"github.com/jatah-io/jatah/internal/lib/clock"
)

// This file has the two state machines of a partition. Only its functions change their states.
//
// The first says what this node is to the partition. Each membership view chooses a new state (enterView), and
// until the next view the state only moves to the right:
//
//	not the owner:  spare --records arrive--> syncing --all have arrived--> inSync
//	the owner:      awaitingRecords --the newest have arrived--> fencing --the former owner has stopped-->
//	                restoring --state files are merged--> open
//
// A node that is not the owner may also have a handoff to do, in any of its three states. A member has the newest
// records if no other member has later ones.
//
// The second machine says how far the receiver of this node's records has got. The receiver is the backup if this node
// is the owner, and the owner in a handoff. An end marker tells the receiver that it now has all records. The marker
// also carries the partition's history, the list of views whose changes the records include, so a new history needs a
// new marker:
//
//	blocked <--no capacity--> sendingAll --end marker confirmed--> sendingChanges <--new history--> sendingEnd

// state is what this node is to a partition.
type state uint8

const (
	spare           state = iota // neither owner nor backup; any records here are dropped within keepSpareTicks
	syncing                      // the backup, which lacks some of the owner's records
	inSync                       // the backup, which lacks only the owner's latest changes
	awaitingRecords              // the owner, but another member may have newer records
	fencing                      // the owner with the newest records, but the former owner may still decide
	restoring                    // the owner, but records from a state file are still to be merged
	open                         // the owner, which decides for as long as it has a lease
)

func (s state) owns() bool { return s >= awaitingRecords }

// upToDate reports whether no member has records that are missing here, apart from the owner's latest changes.
func (s state) upToDate() bool { return s == inSync || s > awaitingRecords }

// handedOver reports whether this node is the owner and waits for no other member.
func (s state) handedOver() bool { return s >= restoring }

// handoff says what a node that is not the owner has yet to send to the owner.
type handoff uint8

const (
	noHandoff      handoff = iota
	handoffStale           // records that the owner may lack, although another member may have newer ones
	handoffNewest          // the newest records that any member has
	handoffFetched         // the newest records, except for keys that the owner has fetched early and may have changed
)

func (h handoff) newest() bool { return h >= handoffNewest }

// role is this node's part in a partition under one membership view. It changes under both Store.mu and Partition.mu,
// so either lock is enough to read it. The exception is restored, which Store.mu alone guards.
type role struct {
	id      int      // the number of the partition; New sets it, and it never changes
	view    ViewID   // the view that gave the role; zero before the first view
	owner   MemberID // the owner in that view; zero if there is none
	state   state    // what this node is to the partition
	handoff handoff  // what this node has yet to send to the owner
	former  string   // the former owner, while it may still decide; otherwise ""
	lineage lineage  // the owners that the partition has had since this node last received all its records

	since     clock.Instant // when the owner began to wait for records, or this node began its handoff
	idleTicks int           // the ticks since this node last needed its records; Store.Tick drops them after a while
	late      bool          // the handoff has lasted too long, and Store.HandoffsLate has counted it

	// restored holds the partition's snapshots from state files. The owner keeps each until it has merged it, and any
	// other node until a while after it has delivered it to the owner.
	restored []*restored
}

func (r *role) handsOff() bool { return r.handoff != noHandoff }

// merges reports whether the records here may have usage that no other member has. Arriving records must then be
// merged into them, instead of replacing them.
func (r *role) merges() bool { return r.state.owns() || r.handsOff() }

// enterView makes the transition to a new view. The caller must have updated r.lineage for that view.
//
// An owner that stays keeps its state. A new owner waits for the newest records and for the former owner to stop. A
// backup that is promoted after a crash has those records and nobody to wait for, so the next tryOpen can open the
// partition.
//
// Any other node hands its records to the owner if they may have usage that the owner lacks: because this node was the
// owner, has not finished an earlier handoff, or has survived the crash of an owner. Several nodes may do so at once,
// which is safe because merges are idempotent. But only the end marker of one with the newest records ends the owner's
// wait.
func (r *role) enterView(c *Change, holdsRecords bool) {
	was := *r
	r.owner, r.state, r.handoff = c.Owner(r.id), spare, noHandoff
	// The leader makes a new view only when all remaining members have adopted the last one. So a former owner that
	// this node was still waiting for has stopped.
	r.former = ""
	newest := was.hasNewestAfter(c)
	switch {
	case r.owner == c.Self && was.state.owns() && c.Stayed:
		r.state = was.state
		return
	case r.owner == c.Self:
		r.state, r.former = awaitingRecords, c.Former(r.id)
		if newest {
			r.state = fencing
		}
		return
	case !holdsRecords:
		return
	}

	if c.Backup(r.id) == c.Self {
		r.state = syncing
		if was.state.upToDate() && c.Stayed {
			r.state = inSync
		}
	}
	ownerMayLackRecords := was.merges() || c.Crashed(r.id) || r.lineage.ownerCrashed(c)
	switch {
	case !ownerMayLackRecords:
	case !newest:
		r.handoff = handoffStale
	case was.handoff == handoffFetched && r.owner == was.owner:
		r.handoff = handoffFetched
	default:
		r.handoff = handoffNewest
	}
}

// hasNewestAfter reports whether no member has newer records after the change than a node that had this role.
// The last owner has the newest records. After its crash, its backup has them.
func (r *role) hasNewestAfter(c *Change) bool {
	if !c.Stayed { // a node that has missed a view knows nothing of the changes under it
		return false
	}
	// After a fetch, the newest records are split between the owner and this node.
	// If the partition moves on then, its next owner must wait for the end of all handoffs.
	overtaken := r.handoff == handoffFetched && c.Owner(r.id) != r.owner
	if r.handoff.newest() && !overtaken {
		return true
	}
	noOtherOwnerLives := r.state.owns() || c.Crashed(r.id)
	return r.state.upToDate() && noOtherOwnerLives
}

// missedChanges reports whether the records here are outdated because this node was not a member for a while, during
// which the owner sent its changes to another backup.
func (r *role) missedChanges(c *Change) bool { return !c.Stayed && !c.Bootstrapped && !r.merges() }

// recordsArrive notes that another member has begun to send records.
func (r *role) recordsArrive() { r.state = max(r.state, syncing) }

// recordsComplete notes that no newer records are to be expected.
func (r *role) recordsComplete() {
	if r.state.owns() {
		r.state = max(r.state, fencing)
	} else {
		r.state = inSync
	}
}

func (r *role) formerStopped() { r.former = "" }

// tryOpen advances an owner from fencing to restoring once the former owner has stopped, and from restoring to open
// once no snapshot from a state file waits to be merged. A state file that is read later does not close the partition
// again.
func (r *role) tryOpen() {
	//jatah:mutant-names new-owner-waits-for-records
	if r.state == fencing && r.former == "" {
		r.state = restoring
	}
	if r.state == restoring && !r.awaitsSnapshot() {
		r.state = open
	}
}

func (r *role) awaitsSnapshot() bool { return slices.ContainsFunc(r.restored, (*restored).awaited) }

// keyFetched notes that the owner has fetched a record ahead of the handoff.
func (r *role) keyFetched() { r.handoff = handoffFetched }

// handoffDone notes that the owner has all records.
func (r *role) handoffDone() { r.handoff = noHandoff }

// progress says what the receiver of a partition still needs.
type progress uint8

const (
	sendingAll     progress = iota // all records, and then the end marker
	blocked                        // the same, but it has no capacity for them; each tick offers them again
	sendingEnd                     // the latest changes, and a new end marker
	sendingChanges                 // only the latest changes
)

func (p progress) sendsAll() bool { return p <= blocked }

// sender sends the records of a partition to one member. It is guarded like role, except that Store.mu alone guards
// queued and flight. The zero value sends nothing.
type sender struct {
	to       *stream  // the stream to the receiver; nil if nobody gets the records
	progress progress // what the receiver still needs
	staleEnd bool     // the last end marker is out of date, so the reply to it must not end sendingEnd
	queued   bool     // the partition waits in the stream's queue for the next message
	flight   *flight  // the message that awaits its reply, or nil; one at a time, so that records arrive in order
	drops    []string // the tables (limits) whose records the receiver must delete before it gets further records
}

// resendEnd makes the receiver get another end marker, to tell it of a new history or of a new time at which records
// were lost.
func (s *sender) resendEnd() {
	s.progress = min(s.progress, sendingEnd)
	s.staleEnd = true
}

// acknowledge applies the receiver's reply to a section, which is this partition's part of a message.
func (s *sender) acknowledge(sec section) {
	s.drops = s.drops[sec.drops:]
	switch {
	case sec.rejected:
		s.progress = blocked
	case sec.last && s.staleEnd:
		s.progress = sendingEnd
	case sec.last:
		s.progress = sendingChanges
	case s.progress == blocked:
		s.progress = sendingAll
	}
}
