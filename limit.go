package jatah

import (
	"slices"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/errtext"
)

// Never is the largest Duration. As Decision.RetryAfter it means that no wait helps. As Config.Grace it means that
// nodes wait indefinitely.
const Never = bucket.Never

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

// ParseRate parses a rate such as "7/s", "100/min", "5/10s" or "5r/m".
func ParseRate(s string) (Rate, error) {
	r, err := bucket.ParseRate(s)
	if err != nil {
		return r, errtext.In("jatah", err)
	}
	return r, nil
}

// Mode says which node decides a request. It prints and marshals as auto, hybrid, strict or split.
type Mode = spec.Mode

// The modes of a limit.
//
// Hybrid gives each of K nodes an allowance of at least one token, however small the burst b. So a key may exceed its
// limit by K-1-b/2 tokens, if that is positive: see Decision.MaxOverAdmission. The other modes are exact.
const (
	Auto   = spec.Auto   // a node decides locally if it can, and otherwise forwards to the owner; the default
	Hybrid = spec.Hybrid // like Auto, but local also in a large cluster, and if a key takes over ten minutes to refill
	Strict = spec.Strict // the key's owner decides each request, so Decision.Remaining is exact
	Split  = spec.Split  // each of N nodes has 1/N of the limit, and never forwards; like Strict if Burst is below N
)

// Fallback says how a node decides when it must forward a request and the owner does not respond in time. It prints and
// marshals as share, wait, deny or allow.
//
// FallbackShare and FallbackAllow keep serving, and may exceed the limit meanwhile: see Decision.MaxOverAdmission.
// With any fallback, a network partition that outlasts Config.Grace gives each side the whole limit.
type Fallback = spec.Fallback

// The fallbacks of a limit.
const (
	FallbackShare = spec.FallbackShare // an acting owner or this node's share decides; the default
	FallbackWait  = spec.FallbackWait  // fail with ErrUnavailable until an owner responds
	FallbackDeny  = spec.FallbackDeny  // deny every request
	FallbackAllow = spec.FallbackAllow // allow every request
)

// The values of Limit.Algorithm. Their texts are "token_bucket" and so on. If you are not sure, use TokenBucket.
const (
	TokenBucket    = spec.TokenBucket    // Burst at once, and Rate over time; the default
	FixedWindow    = spec.FixedWindow    // Rate.Count in each window of Rate.Per, from the Unix epoch or by Calendar
	AnchoredWindow = spec.AnchoredWindow // like FixedWindow, but a window begins with the key's first use
	SlidingWindow  = spec.SlidingWindow  // like FixedWindow, but the previous window counts in part
	SlidingLog     = spec.SlidingLog     // exactly Rate.Count in any Rate.Per; stores each request
	LeakyBucket    = spec.LeakyBucket    // like TokenBucket; with Queue or MaxWait it spaces requests out
	Concurrency    = spec.Concurrency    // Max permits held at once; no rate. See Limiter.Acquire
	BurstAverage   = spec.BurstAverage   // BurstRate while the average is below BurstThreshold, then Rate
)

// A Limit is a named rule that counts separately for each key. Most limits need only Name, Rate and Burst. Fields that
// belong to other algorithms must be zero.
//
// Do not modify the slices and maps of a Limit that you passed to a node or received from one.
type Limit struct {
	// Name has 1 to 64 characters: letters, digits and _ . - / :
	Name string
	// Rate is how fast a key gains tokens. PerSecond(0) denies everything, and allows no Burst.
	Rate Rate
	// Rates replaces Rate if there are several, such as 10/s and 1000/h. A request must pass all of them.
	Rates []Rate
	// Burst is the number of tokens in a full key, for the first rate. Default: the count of that rate.
	Burst int64
	// Algorithm determines how tokens are replenished. Default TokenBucket.
	Algorithm string
	// Mode determines which node decides. Default Auto. With a queue, Auto and Hybrid work like Strict.
	Mode Mode
	// Fallback determines how to decide while the key's owner is unresponsive. Default FallbackShare.
	Fallback Fallback
	// DryRun allows every request without delay, and counts those that the limit would deny. A parent in dry run does not
	// affect the decisions of its children.
	DryRun bool

	// Calendar aligns a FixedWindow to the "hour", "day", "week", "month" or "year". Rate.Per is the nominal length.
	Calendar string
	// Timezone is the zone of the Calendar, such as "Europe/Berlin". Default UTC.
	Timezone string
	// BillingDay is the day on which each window of the Calendar "month" begins, 1 to 31. In a month that has no such
	// day, the window begins on the last day. Default 1.
	BillingDay int

	// Queue makes a LeakyBucket a queue in which this many tokens may wait. Decision.Delay says for how long.
	Queue int64
	// MaxWait makes a LeakyBucket a queue with this maximum wait. Set Queue, MaxWait or both.
	MaxWait time.Duration

	// BurstRate is the rate of a BurstAverage limit during a burst.
	BurstRate Rate
	// BurstThreshold is the average rate at which that burst ends.
	BurstThreshold Rate
	// BurstTime is the time over which the average is taken.
	BurstTime time.Duration

	// Plans are named quotas for groups of users, such as "free" and "pro". Choose one with [Limiter.Plan].
	// A key is on the plan of its last take, and keeps its usage when the plan changes.
	Plans map[string]Plan
	// Overrides give some keys another quota, whichever plan the caller chooses.
	Overrides []Override

	// MaxLog is how many requests a SlidingLog stores per key before it merges adjacent ones. Default 1024.
	MaxLog int
	// Parent names a limit that caps all keys together. Each take then charges both limits, or neither. All children
	// share one key of the parent, which is the parent's name. A chain has at most eight parents.
	Parent string
	// Guaranteed is the rate that each key gets whatever other keys take from the Parent. Its burst is its count.
	// A take within it is charged to the parent, into debt if need be. Any other take, and every reservation, borrows:
	// it needs free tokens of the parent, first come, first served. Rate remains the key's ceiling.
	//
	// Both limits must be token buckets, in a chain of two. To guarantee something only to some plans or overrides, set
	// a rate of 0 here. The rule is that of Linux's hierarchical token bucket.
	Guaranteed Rate
	// Costs maps routes to tokens, for the middleware and the HTTP API. A route has at most 1024 bytes, and a final "*"
	// makes it a prefix. A cost is 0 to the largest burst of the limit and its plans. Other routes cost 1.
	Costs map[string]int64

	// Max is how many permits of a Concurrency limit a key may hold at once, in the whole cluster.
	Max int64
	// TTL is the maximum lifetime of a permit that is not renewed. Default one minute.
	TTL time.Duration
}

// Plan is the quota of one group of users. The fields have the same meaning as in [Limit], and those that are
// zero come from the limit. A plan cannot change the shape of its limit:
//
//   - A rate replaces the limit's rate with the same period, and the other rates stay. Any other period is an error.
//   - A bucket with one rate accepts any one rate. Every limit accepts a rate of 0, which denies everything.
//   - Burst belongs to the limit's first rate. If a plan replaces that rate, the default is the new count.
type Plan struct {
	Rate       Rate   // how fast a key gains tokens
	Rates      []Rate // instead of Rate, if there are several
	Burst      int64  // the tokens of a full key
	Max        int64  // the permits of a key, for a Concurrency limit
	BillingDay int    // the day on which each window of the Calendar "month" begins
	Guaranteed Rate   // only if the limit sets it too; not for Limiter.With
}

// Override gives one key, or all keys with a prefix, a fixed plan or a quota as in [Plan]. Fields that are zero come
// from the limit. A Key takes precedence over a Prefix, and a longer prefix over a shorter one.
type Override struct {
	Key    string // exactly this key
	Prefix string // instead of Key: all keys that begin with this text
	Plan   string // a name in Limit.Plans; or set a quota below
	Rate   Rate   // how fast a key gains tokens
	Rates  []Rate // instead of Rate, if there are several
	Burst  int64  // the tokens of a full key
	Max    int64  // the permits of a key, for a Concurrency limit

	// BillingDay is the day on which the months of the keys begin: see [Limit]. If it is 0, the override does not affect
	// their billing day. If it is the only setting, the override does not affect their quota.
	BillingDay int
	// Guaranteed is part of the quota, as in a Plan.
	Guaranteed Rate

	// The fields below are for [Node.SetOverride]. They must be zero in Limit.Overrides.

	Block bool      // instead of a plan or a quota: deny every request for the keys
	Until time.Time // when the override expires; zero means never
	Note  string    // for operators, at most 256 bytes; never shown to a denied caller
}

// Validate reports whether the limit is valid by itself. The error wraps [ErrLimit]. [Start], [Node.SetLimits] and
// [Node.Publish] also check the parents.
func (l Limit) Validate() error { return l.spec().Validate() }

// Capacity returns the largest cost that can ever pass, in tokens: the burst of a bucket, the count of a window, or the
// length of a queue plus one. With several rates it is the smallest of them. The limit must be valid.
func (l Limit) Capacity() int64 { return l.spec().Capacity() }

func (l Limit) spec() spec.Spec {
	return spec.Spec{
		Name: l.Name, Rate: l.Rate, Rates: l.Rates, Burst: l.Burst, Algorithm: l.Algorithm,
		Mode: l.Mode, Fallback: l.Fallback, DryRun: l.DryRun,
		Calendar: l.Calendar, Timezone: l.Timezone, BillingDay: l.BillingDay, Queue: l.Queue, MaxWait: l.MaxWait,
		BurstRate: l.BurstRate, BurstThreshold: l.BurstThreshold, BurstTime: l.BurstTime,
		MaxLog: l.MaxLog, Parent: l.Parent, Guaranteed: l.Guaranteed, Costs: l.Costs, Max: l.Max, TTL: l.TTL,
		Plans:     convertValues(l.Plans, func(p Plan) spec.Plan { return spec.Plan(p) }),
		Overrides: convertAll(l.Overrides, Override.spec),
	}
}

func limitOf(l spec.Spec) Limit {
	return Limit{
		Name: l.Name, Rate: l.Rate, Rates: l.Rates, Burst: l.Burst, Algorithm: l.Algorithm,
		Mode: l.Mode, Fallback: l.Fallback, DryRun: l.DryRun,
		Calendar: l.Calendar, Timezone: l.Timezone, BillingDay: l.BillingDay, Queue: l.Queue, MaxWait: l.MaxWait,
		BurstRate: l.BurstRate, BurstThreshold: l.BurstThreshold, BurstTime: l.BurstTime,
		MaxLog: l.MaxLog, Parent: l.Parent, Guaranteed: l.Guaranteed, Costs: l.Costs, Max: l.Max, TTL: l.TTL,
		Plans:     convertValues(l.Plans, func(p spec.Plan) Plan { return Plan(p) }),
		Overrides: convertAll(l.Overrides, func(o spec.Override) Override { return Override(o) }),
	}
}

func (o Override) spec() spec.Override { return spec.Override(o) }

// convertAll converts the elements of a slice. The result is nil if there are none.
func convertAll[From, To any](list []From, convert func(From) To) []To {
	converted := slices.Grow([]To(nil), len(list))
	for _, v := range list {
		converted = append(converted, convert(v))
	}
	return converted
}

// convertValues converts the values of a map. The result is nil if there are none.
func convertValues[From, To any](m map[string]From, convert func(From) To) map[string]To {
	if len(m) == 0 {
		return nil
	}
	converted := make(map[string]To, len(m))
	for name, v := range m {
		converted[name] = convert(v)
	}
	return converted
}
