// Package safeguard names the rules of the protocol that keep a promise.
// A test switches one off, to show that its schedules would notice the loss. Programs never do.
package safeguard

// Set is a set of safeguards.
type Set uint16

// The safeguards.
const (
	Former   Set = 1 << iota // a new owner waits for the former one and its records
	Lease                    // an owner without a lease decides nothing
	Backup                   // an owner copies its records to the backup
	Confirm                  // some answers wait until the backup has the record
	Merge                    // an owner adds what another owner has counted apart from it
	Reserve                  // the owner does not give away tokens that are out as credit
	WriteOff                 // the credit of a silent node counts as used
	Expire                   // a node stops spending credit that was not renewed
	Recall                   // the owner recalls credit before it refuses
	Share                    // fallback share lets in
	Pair                     // one of two members uses the whole limit after a while
	Debt                     // the owner charges what the fallback has let in
	Refilled                 // but not the part that would have refilled by now
	Undo                     // tokens go back if their answer came too late
)

// Has says whether one is in the set.
func (s Set) Has(one Set) bool { return s&one != 0 }
