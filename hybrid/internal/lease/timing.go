package lease

import "time"

// The length of a lease is part of the protocol, because the leader waits that long before it removes a member. All
// members must agree on it.
const (
	// MinTick is the shortest tick of a Machine. With a shorter one, scheduling delays would make leases expire.
	MinTick = 100 * time.Millisecond

	// LeaseTicks is how many ticks a lease lasts. A host that goes silent keeps its partitions for that long.
	LeaseTicks = 10

	// RenewalTicks is the renewal period: the number of ticks between two requests of a member, and between two
	// confirmations of the leader, while nothing is late. These messages are most of what an idle member costs.
	RenewalTicks = 3

	// InstancePace is the factor by which the tick of an instance is longer, and with it the lease and the
	// renewal period.
	InstancePace = 4
)

// Duration returns how long the lease of a stateful member lasts, given Config.Tick.
func Duration(tick time.Duration) time.Duration { return LeaseTicks * max(tick, MinTick) }
