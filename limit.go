package jatah

import (
	"fmt"
	"math"
	"math/bits"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid"
)

// Never is the largest Duration. As Decision.RetryAfter it means that no wait helps. As Config.Grace it means that
// nodes wait without end.
const Never = bucket.Never

// MaxParents is the most limits that can be above a limit: see Limit.Parent.
const MaxParents = hybrid.MaxParents

// Rate is a number of tokens (Count) per duration (Per). It prints and marshals as text, such as "100/min".
type Rate = bucket.Rate

// Per returns the rate of n tokens per d.
func Per(n int64, d time.Duration) Rate { return bucket.Per(n, d) }

// PerSecond returns the rate of n tokens per second.
func PerSecond(n int64) Rate { return bucket.Per(n, time.Second) }

// PerMinute returns the rate of n tokens per minute.
func PerMinute(n int64) Rate { return bucket.Per(n, time.Minute) }

// PerHour returns the rate of n tokens per hour.
func PerHour(n int64) Rate { return bucket.Per(n, time.Hour) }

// PerDay returns the rate of n tokens per 24 hours.
func PerDay(n int64) Rate { return bucket.Per(n, 24*time.Hour) }

// ParseRate reads a rate such as "7/s", "100/min", "5/10s" or "5r/m".
func ParseRate(s string) (Rate, error) {
	r, err := bucket.ParseRate(s)
	if err != nil {
		return r, fmt.Errorf("jatah: %w", err)
	}
	return r, nil
}

// Mode says which node decides a request. It prints and marshals as hybrid, strict or split.
type Mode = hybrid.Mode

// The modes of a limit.
const (
	Hybrid = hybrid.Hybrid // a node decides on credit if it can, and otherwise asks the key's owner; the default
	Strict = hybrid.Strict // the key's owner decides each request, so Decision.Remaining is exact
	Split  = hybrid.Split  // each of N nodes has 1/N of the limit, and asks nobody; like Strict if Burst is below N
)

// Fallback says how a node decides when it has no credit and the key's owner does not answer in time. It prints and
// marshals as share, wait, deny or allow.
//
// FallbackShare and FallbackAllow keep serving, and may exceed the limit meanwhile: see Decision.MaxExcess. With any
// fallback, a network partition that outlasts Config.Grace gives each side the whole limit.
type Fallback = hybrid.Fallback

// The fallbacks of a limit.
const (
	FallbackShare = hybrid.FallbackShare // allow this node's share of the limit, and charge it later; the default
	FallbackWait  = hybrid.FallbackWait  // fail with ErrUndecided until an owner answers
	FallbackDeny  = hybrid.FallbackDeny  // deny every request
	FallbackAllow = hybrid.FallbackAllow // allow every request
)

// The values of Limit.Algorithm. If you are not sure, use TokenBucket.
const (
	TokenBucket    = "token_bucket"    // Burst at once, and Rate over time; the default
	FixedWindow    = "fixed_window"    // Rate.Count in each window of Rate.Per, from the Unix epoch or by Calendar
	AnchoredWindow = "anchored_window" // like FixedWindow, but a window begins with the key's first use
	SlidingWindow  = "sliding_window"  // like FixedWindow, but the previous window counts in part
	SlidingLog     = "sliding_log"     // exactly Rate.Count in any Rate.Per; remembers each request
	LeakyBucket    = "leaky_bucket"    // like TokenBucket; with Queue or MaxWait it spaces requests out
	Concurrency    = "concurrency"     // Max permits held at once; no rate. See Limiter.Acquire
	BurstAverage   = "burst_average"   // BurstRate while the average is below BurstThreshold, then Rate
)

// Limit defines one limit. Most limits need only Name, Rate and Burst. Fields of other algorithms must be zero. Do not
// change the slices and maps of a Limit that you gave to a node, or got from one.
type Limit struct {
	// Name has 1 to 64 characters: letters, digits and _ . - / :
	Name string
	// Rate is how fast a key gains tokens. PerSecond(0) denies everything, and allows no Burst.
	Rate Rate
	// Rates replaces Rate if there are several, such as 10/s and 1000/h. A request must pass all of them.
	Rates []Rate
	// Burst is the number of tokens in a full key, for the first rate. Default: the count of that rate.
	Burst int64
	// Algorithm says how tokens come back over time. Default TokenBucket.
	Algorithm string
	// Mode says which node decides. Default Hybrid. With a queue, Hybrid works like Strict.
	Mode Mode
	// Overshoot adds this part of Burst, 0 to 1, to the standing credit of all nodes together. It saves waits if Burst
	// is small for the number of nodes. A key may exceed the limit by that many tokens, and then owes them.
	// Overshoot has no effect on a limit that cannot get standing credit: see the package's documentation.
	Overshoot float64
	// Fallback says how to decide while the key's owner is silent. Default FallbackShare.
	Fallback Fallback
	// DryRun allows every request without delay, and counts the ones that the limit would deny. A parent in dry run
	// has no part in the decisions of its children.
	DryRun bool

	// Calendar aligns a FixedWindow to the "hour", "day", "week", "month" or "year". Rate.Per is the nominal length.
	Calendar string
	// Timezone is the zone of the Calendar, such as "Europe/Berlin". Default UTC.
	Timezone string

	// Queue makes a LeakyBucket a queue in which this many tokens may wait. Decision.Delay says for how long.
	Queue int64
	// MaxWait makes a LeakyBucket a queue with this longest wait. Set Queue, MaxWait or both.
	MaxWait time.Duration

	// BurstRate is the rate of a BurstAverage limit during a burst.
	BurstRate Rate
	// BurstThreshold is the average rate at which that burst ends.
	BurstThreshold Rate
	// BurstTime is the time over which the average is taken.
	BurstTime time.Duration

	// Plans are other amounts for groups of users, such as "free" and "pro". Choose one with Limiter.Plan. A key has
	// the plan of its last request. Used tokens stay used when the plan changes.
	Plans map[string]Plan
	// Overrides give some keys other amounts, whatever plan the caller chooses.
	Overrides []Override

	// MaxLog is how many requests a SlidingLog remembers per key. Beyond that it merges neighbours. Default 1024.
	MaxLog int
	// Parent names a limit that caps all keys together. Each take then charges both limits, or neither. All children
	// share one key of the parent, which is the parent's name. A chain has at most eight parents.
	Parent string
	// Costs maps routes to tokens, for Limiter.Cost. A route has at most 1024 bytes, and a last "*" makes it a prefix.
	// A cost is 0 to the largest burst of the limit and its plans.
	Costs map[string]int64

	// Max is how many permits of a Concurrency limit a key may hold at once, in the whole cluster.
	Max int64
	// TTL is the longest life of a permit that is not renewed. Default one minute.
	TTL time.Duration
}

// Plan has the amounts for one group of users. The fields mean the same as in [Limit]. All other settings come from
// the limit.
type Plan struct {
	Rate  Rate
	Rates []Rate
	Burst int64
}

// Override gives one key, or all keys with a prefix, a fixed plan or their own amounts. With neither, the keys have
// the limit's amounts. A Key wins over a Prefix, and a longer prefix over a shorter one.
type Override struct {
	Key    string // exactly this key
	Prefix string // instead of Key: all keys that begin with this text
	Plan   string // a name in Limit.Plans; or set the amounts below
	Rate   Rate
	Rates  []Rate
	Burst  int64
}

// Validate returns an error that wraps ErrLimit if the definition is wrong. [CheckLimits] also checks parents.
func (l Limit) Validate() error {
	_, err := l.spec()
	return err
}

// Capacity returns the largest cost that can ever pass, in tokens. That is the burst of a bucket, the count of a
// window, or the length of a queue plus one. With several rates it is the smallest of them. It is 0 if the limit
// denies everything. The definition must be valid.
func (l Limit) Capacity() int64 {
	if l.Algorithm == Concurrency {
		return l.Max
	}
	if len(l.Rates) == 0 {
		return l.capacity(0, l.Rate)
	}
	least := int64(math.MaxInt64)
	for i, r := range l.Rates {
		least = min(least, l.capacity(i, r))
	}
	return least
}

// capacity returns the capacity of the i-th rate. Burst applies to the first rate only.
func (l *Limit) capacity(i int, r Rate) int64 {
	switch {
	case r.Count == 0:
		return 0
	case i == 0 && l.Burst > 0:
		return l.Burst
	case l.Queued():
		return 1 + l.places(r)
	case l.Algorithm == BurstAverage:
		return 1
	}
	return r.Count
}

// Queued reports whether the limit is a queue, whose decisions can have a Delay.
func (l Limit) Queued() bool {
	return l.Algorithm == LeakyBucket && (l.Queue > 0 || l.MaxWait > 0)
}

// places returns how many whole tokens may wait in the queue.
func (l *Limit) places(r Rate) int64 {
	n := int64(math.MaxInt64 - 1)
	if l.Queue > 0 {
		n = l.Queue
	}
	if hi, lo := bits.Mul64(uint64(l.MaxWait), uint64(r.Count)); l.MaxWait > 0 && r.Per > 0 && hi < uint64(r.Per) {
		if q, _ := bits.Div64(hi, lo, uint64(r.Per)); q < uint64(n) {
			n = int64(q)
		}
	}
	return n
}
