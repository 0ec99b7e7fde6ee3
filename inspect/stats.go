package inspect

import (
	"time"

	"github.com/jatah-io/jatah/model"
)

// Stats is a snapshot of a node's statistics. Fields marked as gauges go up and down; all others are counters.
type Stats struct {
	// Members exchange this struct, so add new fields at its end: see package wire.

	Limits  []LimitStats // sorted by name
	Forward ForwardStats
	Redis   RedisStats
	Reloads ReloadStats `msgpack:"-"`

	Members, MembersFailed int // gauges of stateful members

	TrackedKeys int // gauge: keys that are hot at this node, or for which it has a backlog
	HotKeys     int // gauge: the hot ones among them
	OwnedKeys   int // gauge: keys that this node owns for the cluster
	LocalKeys   int // gauge: keys of a standalone node, and of limits in split mode

	Memory       MemoryStats `msgpack:"-"`
	Evictions    uint64      // keys evicted after they refilled
	Overflows    uint64      // requests denied because memory was full
	Debt         uint64      // tokens that this node, as owner, charged after they were spent
	Pauses       uint64      // process pauses that this node detected
	Panics       uint64      // recovered panics; the log has their stacks
	LeaseLapses  uint64      // times that this node's lease expired
	Unavailable  uint64      // requests that failed with jatah.ErrUnavailable
	HandoffsIn   uint64      // partitions received
	HandoffsOut  uint64      // partitions sent
	HandoffsLost uint64      // partitions whose handoff is a minute overdue

	PacketsIn, PacketsOut uint64
	BytesIn, BytesOut     uint64
	Dropped               map[string]uint64 `msgpack:"-"` // dropped packets, by reason
	StateWrites           uint64            // successful writes of the file in Config.StateDir
	StateFailures         uint64            // failed writes
	Tick                  time.Duration     // gauge: the duration of the last sync
	Ticks                 Histogram         `msgpack:"-"` // the durations of all syncs
	Rejoins, RejoinErrors uint64            // attempts to reach seeds and failed members, and those that failed
	LookupErrors          uint64            // failed DNS lookups of names in Config.Join
	UnknownNames          map[string]uint64 `msgpack:"-"` // the middleware's uses of an unknown "limit" or "plan"
	Suspensions           uint64            // times that this node, as owner, suspended allowances
	DifferingLimits       int               // gauge: limits that this stateless node defines differently from the leader
}

// LimitStats counts the decisions of one limit.
type LimitStats struct {
	Name            string
	Mode            model.Mode
	Allowed, Denied [5]uint64 // indexed by jatah.Source
	DryRun          uint64    // requests that were allowed only because the limit is in dry run
	NearLimit       uint64    // of Allowed, those that left less than a fifth of the burst
	Waited          uint64    // of Allowed and Denied, those that waited for another node
	Keys            int       // gauge: keys that this node owns
	Merged          uint64    // times that a full sliding log merged two entries
	Permits         int       // gauge: held permits that this node has issued
	Borrowed        uint64    // of Allowed, those that went beyond their guaranteed rate
}

// MemoryStats describes the memory that a node uses for keys.
type MemoryStats struct {
	Keys, MaxKeys    int64            // keys that the node owns, and their bound; 0: unlimited
	Used, Limit      int64            // bytes, and their bound; 0: unlimited
	Parts            map[string]int64 // bytes by purpose
	Full             bool             // a new key did not fit in the last few seconds
	OverflowsAllowed uint64           // requests allowed although their key did not fit; see also Stats.Overflows
}

// ForwardStats counts the requests that a node forwarded to the owners of their keys.
type ForwardStats struct {
	Sent, Resent, TimedOut uint64 // requests, their retries, and requests that timed out
	Unresponsive           uint64 // requests that were not forwarded, because the owner was unresponsive
	Canceled               uint64 // requests whose context ended before the owner responded
	InFlight               int    // gauge
	Latency                Histogram
	Late                   uint64 // requests that were not forwarded, because the owner was late with earlier requests
}

// ReloadStats counts the reloads of the node's files. Reading them at the start is not a reload.
type ReloadStats struct {
	Applied, Rejected uint64
	Failing           bool      // a file is rejected, and its previous content stays in force
	LastApplied       time.Time // the node's start, until a reload is applied
}

// RedisStats holds the statistics of a node's Redis port.
type RedisStats struct {
	Serving     bool              // the node runs Redis commands for the keys that it owns, even if its port is off
	Connections uint64            // gauge
	Keys        int               // gauge: the values that this node owns
	Accepted    uint64            // connections
	Commands    uint64            // read from this node's clients
	Failed      uint64            // error replies
	Errors      map[string]uint64 `msgpack:"-"` // error replies by their code, such as "ERR"
	// Unsupported counts the commands that failed because the port lacks them, by names such as "CLIENT PAUSE".
	// "CROSSSLOT" stands for keys of several slots, and "SCRIPT_BOUNDS" for scripts that exceeded a bound. The owner
	// of the keys counts the commands of scripts. A name is dropped 24 hours after its last call.
	Unsupported      map[string]uint64 `msgpack:"-"`
	UnsupportedCalls uint64            `msgpack:"-"` // all such failures since the start
}

// Histogram is a distribution of durations, in coarse buckets and in fine ones. Neither is cumulative.
type Histogram struct {
	Bounds []time.Duration
	Counts []uint64 // Counts[i] counts the durations up to Bounds[i], and one more entry counts the longer ones
	Sum    time.Duration
	Count  uint64 // the sum of Counts

	// Fine[i] counts the durations up to 2^((FineFirst+i)/8) seconds, and the last entry also all longer ones. These
	// bounds are schema 3 of Prometheus's native histograms, and scale 3 of OpenTelemetry's exponential ones.
	Fine      []uint64
	FineFirst int
}
