package checker

import "time"

// The times of the protocol under the default settings, as a test sees them from outside.
const (
	// Lease is for how long a partitioned owner goes on deciding.
	Lease = time.Second
	// Renewal is the time between two renewals of a lease, and so the time in which an idle cluster notices a crash.
	Renewal = 300 * time.Millisecond
	// ReplicationLag is how old the last copy of a lost owner can be: two ticks.
	ReplicationLag = 200 * time.Millisecond
	// FailoverWindow is for how long a node forwards to acting owners after its first decision without the owner: 3 s,
	// and two ticks in which it notices the outage.
	FailoverWindow = 3200 * time.Millisecond
)
