package owner

import (
	"cmp"
	"math"
	"slices"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/kv"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/budget"
)

// Two records of one key meet when a removed owner comes back, when a hand-off is late, or when state files are read.
// Each record has a version vector: one entry for each of the last owners that changed it.
// The vectors tell whether one record is an older copy of the other, or what each has counted that the other has not.
//
// For example, owner A counts 5 tokens, and B takes over with that record. A is cut off and counts 2 more, and B counts
// 3. The vectors are {A: 7} and {A: 5, B: 3}. If B's record is newer, it stays, and gets the 2 that only A knows.
//
// Two records are related if their vectors have an owner in common. A vector has a bound, and neither a node alone nor
// an acting owner writes one. So entries may be missing, and then the vectors do not tell everything: see mayLackUseOf.

// version is what one owner has done to a record. See replica.Partition.Write.
type version struct {
	epoch  uint32 // names the owner
	serial uint64 // of the last change
	spent  int64  // tokens
	first  int64  // the time of the first change
	at     int64  // of the last change

	// dropped is how many of the last serials came by a merge. That brings only their spent tokens: see DroppedByMerge.
	partial uint64
}

// whole returns the serial up to which the record has all that the owner has done.
func (v version) complete() uint64 { return v.serial - v.partial }

// maxVersions bounds the size of a record. The oldest entry goes first.
const maxVersions = 7

// version returns the place of an owner's entry in the vector, or -1.
func (k *key) version(epoch uint32) int {
	return slices.IndexFunc(k.versions, func(v version) bool { return v.epoch == epoch })
}

// wholeOf is version.whole for an owner. It is 0 if the vector lacks that owner.
func (k *key) completeSerial(epoch uint32) uint64 {
	if i := k.version(epoch); i >= 0 {
		return k.versions[i].complete()
	}
	return 0
}

// noteChange notes a change in the vector.
func (k *key) noteChange(epoch uint32, serial uint64) {
	v := version{epoch: epoch, serial: serial, spent: k.spent, first: k.now, at: k.now}
	if i := k.version(epoch); i >= 0 {
		v.spent += k.versions[i].spent
		v.first = k.versions[i].first
	}
	k.setVersion(v)
}

// setVersion keeps the vector in the order of time.
func (k *key) setVersion(v version) {
	if i := k.version(v.epoch); i >= 0 {
		k.versions[i] = v
	} else {
		k.versions = append(k.versions, v)
	}
	if len(k.versions) == 1 {
		return
	}
	slices.SortStableFunc(k.versions, func(a, b version) int { return cmp.Compare(a.at, b.at) })
	k.versions = slices.Delete(k.versions, 0, max(0, len(k.versions)-maxVersions))
}

// mayHaveDropped says that k may include the changes of v without an entry for them. A node alone writes no vector.
// Ages are not exact, so there is a margin.
func (k *key) mayHaveEvicted(v version) bool {
	if len(k.versions) == 0 {
		return true
	}
	if len(k.versions) < maxVersions {
		return false
	}
	return v.first <= k.versions[0].at+k.owner.cfg.Tick // v began before the oldest entry that is left
}

// lacksEndOf says that k may have dropped the entry of an owner that went on afterwards. So k may include the first
// changes of v, but not the last ones. k must have a vector.
func (k *key) lacksEndOf(v version) bool {
	mayBeEvicted := k.version(v.epoch) < 0 && k.mayHaveEvicted(v)
	return mayBeEvicted && v.at > k.versions[0].at+k.owner.cfg.Tick
}

// hasAllVersions says that k has a vector, and has dropped no entry of it.
func (k *key) hasAllVersions() bool { return len(k.versions) > 0 && len(k.versions) < maxVersions }

// fullyComparable says that k has all its entries, and that other cannot have dropped any of them.
// So an entry that other lacks is use that other has never counted.
func (k *key) fullyComparable(other *key) bool {
	return k.hasAllVersions() && !slices.ContainsFunc(k.versions, other.mayHaveEvicted)
}

// aheadOf returns the entries in which k is ahead of other, and the tokens that only k has counted in them.
// It skips the entries that other may have dropped. related says that the vectors have an owner in common.
// spent is negative if k has more refunds than takes there.
func (k *key) aheadOf(other *key) (ahead []version, spent int64, related bool) {
	for _, v := range k.versions {
		var known version
		if i := other.version(v.epoch); i >= 0 {
			known, related = other.versions[i], true
		} else if other.mayHaveEvicted(v) {
			continue
		}
		if v.serial > known.serial {
			ahead = append(ahead, v)
			spent += v.spent - known.spent
		}
	}
	return ahead, spent, related
}

// takeRecounted returns the spent credit that two owners have counted, and forgets it.
func (k *key) takeRecounted() (sum int64) {
	for i := range k.grants {
		sum += k.grants[i].recounted
		k.grants[i].recounted = 0
	}
	return sum
}

// Merge joins two records of a key. The newer one counts, plus the use that only the other one knows.
// The escrow of an acting owner stays, unless a record has changed since, and so may have got the debts.
func (o *Owner) Merge(now int64, mine, theirs *replica.Record) *replica.Record {
	if kv.IsTable(theirs.Table) {
		return kv.Merge(mine, theirs)
	}
	if theirs.Table == budget.MemoTable {
		return mergeIdempotency(mine, theirs)
	}
	newer, older := mine, theirs
	if theirs.Updated > mine.Updated {
		newer, older = theirs, mine
	}
	k, other := o.newKey(now), o.newKey(now)
	defer k.free()
	defer other.free()
	k.record, other.record = *newer, *older
	if ok := k.decode(nil); !ok {
		return older
	}
	if ok := other.decode(k.policy); !ok {
		return newer
	}
	escrows := slices.Concat(k.actingEscrow(), other.actingEscrow())
	merged := k.merge(other, newer, older)
	for _, g := range escrows {
		if mayHaveDebts := newer.Updated > g.recalledAt; !mayHaveDebts {
			merged = o.withEscrow(merged, g)
		}
	}
	return merged
}

// merge returns the record with all usage of newer and older. k and other are these two, unpacked.
func (k *key) merge(other *key, newer, older *replica.Record) *replica.Record {
	ahead, _, related := other.aheadOf(k)
	k.expire()
	other.expire()
	adopts := k.lacksReservationsOf(other, related)
	undone := k.resetAt > older.Updated // a reset has undone all use that the older record knows
	if undone && !adopts {
		return newer
	}
	if related && len(ahead) == 0 { // the older record is a copy of an earlier state
		return newer
	}
	newerAhead, _, _ := k.aheadOf(other)
	if related && len(newerAhead) == 0 { // the older record only looks older, because ages are not exact
		return older
	}
	k.join(other, undone, adopts)
	k.addReceipts(other)
	if len(k.versions) == 0 { // k includes other's usage now, and later merges must not add that again
		ahead = other.versions
	}
	for _, v := range ahead {
		if related {
			v.partial = v.serial - k.completeSerial(v.epoch)
		}
		k.setVersion(v)
	}
	merged := *newer
	merged.Updated = k.now
	merged.Data = k.encode(nil)
	merged.Expires = max(newer.Expires, older.Expires) // Owner.Expires corrects it
	return &merged
}

// join adds the use of an older record to k. undone says that a reset of k has undone that use. adopts says that k
// takes the reservations of the older record too.
func (k *key) join(other *key, undone, adopts bool) {
	other.convert(k.policy)
	open := other.detachOpen() // their tokens count only if k adopts them
	switch {
	case undone: // none of its use counts
	case k.missedReset(other): // the state after the reset counts, plus what k has spent since
		k.state, other.state = other.state, k.state // two keys of the pool must never share the memory of a state
		k.state = k.policy.Rule.Add(k.state, other.state, k.now, k.spentSince(other))
		k.resetAt = other.resetAt
	default:
		k.addUse(other)
	}
	if adopts {
		k.adoptReservations(other, open)
	}
}

// missedReset says that other was reset, and that k was used afterwards without that knowledge.
// Both must have all their entries, because only those tell the use after the reset.
// They do not tell the use by reservations, so a key with reservations loses the reset instead.
func (k *key) missedReset(other *key) bool {
	complete := k.hasAllVersions() && len(other.versions) < maxVersions
	laterReset := other.resetAt > k.resetAt+k.owner.cfg.Tick
	return complete && laterReset && !k.policy.Permits && !k.hasReservations()
}

// spentSince returns the tokens that only k has counted, without those of owners that ended before other's reset.
func (k *key) spentSince(other *key) (spent int64) {
	ahead, _, _ := k.aheadOf(other)
	for _, v := range ahead {
		if v.at+k.owner.cfg.Tick < other.resetAt {
			continue
		}
		spent += v.spent
		if i := other.version(v.epoch); i >= 0 {
			spent -= other.versions[i].spent
		}
	}
	return max(0, spent)
}

// addUse adds the use that only other knows.
func (k *key) addUse(other *key) {
	ahead, onlyInOther, related := other.aheadOf(k)
	_, onlyInK, _ := k.aheadOf(other)
	repeated := max(0, min(k.reportedToBoth(other), onlyInK, onlyInOther))
	countedTwice := k.takeRecounted() + other.takeRecounted() + repeated
	switch {
	case k.policy.Permits:
		if !related { // a related record would bring released permits back
			k.addPermits(other)
		}
		return
	case related:
		k.addRelated(other, onlyInOther, countedTwice)
	default:
		k.addUnrelated(other, countedTwice)
	}
	// Where entries are missing, one record may include the other. A sum could refuse innocent users then.
	// So the record with fewer tokens left counts.
	if k.mayLackUseOf(other, ahead, related) && other.unreserved() > k.unreserved() {
		open := k.detachOpen()
		k.state, other.state = other.state, k.state
		k.attachOpen(open)
	}
}

// addRelated adds the tokens that only other has counted, as the vectors tell them.
func (k *key) addRelated(other *key, onlyInOther, countedTwice int64) {
	if onlyInOther < 0 { // other has seen more refunds than takes
		k.refund(-onlyInOther, bucket.Taken{})
		return
	}
	k.state = k.policy.Rule.Add(k.state, other.state, k.now, max(0, onlyInOther-countedTwice))
}

// addUnrelated adds all use of other, if the vectors prove that the two records share none.
func (k *key) addUnrelated(other *key, countedTwice int64) {
	if k.fullyComparable(other) || other.fullyComparable(k) {
		k.state = k.policy.Rule.Add(k.state, other.state, k.now, math.MaxInt64)
		if countedTwice > 0 {
			k.refund(countedTwice, bucket.Taken{})
		}
	}
}

// mayLackUseOf says that other may have use that the vectors do not show. ahead and related are from other.aheadOf(k).
func (k *key) mayLackUseOf(other *key, ahead []version, related bool) bool {
	if other.fullyComparable(k) {
		return false
	}
	if !related { // no common entry shows where the records parted
		return true
	}
	if k.hasAllVersions() { // so the vector of other is full, and it may have dropped entries that k never had
		return true
	}
	if slices.ContainsFunc(other.versions, k.lacksEndOf) {
		return true
	}
	// If even the oldest entry of other is news to k, the entries that other has dropped may be news too.
	// ahead is not empty, because Merge ends early for a related record without news.
	return ahead[0] == other.versions[0]
}
