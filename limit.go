package jatah

import (
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/errtext"
)

// Never is the largest Duration. As Decision.RetryAfter it means that no wait helps. As Config.Grace it means that
// nodes wait without end.
const Never = bucket.Never

// MaxParents is the most limits that can be above a limit: see Limit.Parent.
const MaxParents = spec.MaxParents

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
		return r, errtext.In("jatah", err)
	}
	return r, nil
}

// Mode says which node decides a request. It prints and marshals as hybrid, strict or split.
type Mode = spec.Mode

// The modes of a limit.
const (
	Hybrid = spec.Hybrid // a node decides on credit if it can, and otherwise asks the key's owner; the default
	Strict = spec.Strict // the key's owner decides each request, so Decision.Remaining is exact
	Split  = spec.Split  // each of N nodes has 1/N of the limit, and asks nobody; like Strict if Burst is below N
)

// Fallback says how a node decides when it has no credit and the key's owner does not answer in time. It prints and
// marshals as share, wait, deny or allow.
//
// FallbackShare and FallbackAllow keep serving, and may exceed the limit meanwhile: see Decision.MaxExcess. With any
// fallback, a network partition that outlasts Config.Grace gives each side the whole limit.
type Fallback = spec.Fallback

// The fallbacks of a limit.
const (
	FallbackShare = spec.FallbackShare // an acting owner or this node's share decides; the default
	FallbackWait  = spec.FallbackWait  // fail with ErrUndecided until an owner answers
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

// Limit defines one limit. Most limits need only the first three of these fields:
//
//	Name      string   // 1 to 64 characters: letters, digits and _ . - / :
//	Rate      Rate     // how fast a key gains tokens, such as PerMinute(100)
//	Burst     int64    // the tokens of a full key; default: the count of Rate
//	Algorithm string   // how tokens come back over time; default TokenBucket
//	Mode      Mode     // which node decides; default Hybrid
//	Fallback  Fallback // how to decide while the key's owner is silent; default FallbackShare
//	DryRun    bool     // allow every request, and count those that the limit would deny
//
// [spec.Spec] describes all fields, such as Rates, Plans, Overrides, Parent, Costs and the settings of each
// algorithm. It also describes the methods, such as Validate and Capacity. To read it, run:
//
//	go doc github.com/jatah-io/jatah/hybrid/spec.Spec
type Limit = spec.Spec

// Plan has the Rate or Rates, the Burst and the BillingDay for one group of users. It is an entry of Limit.Plans.
type Plan = spec.Plan

// Override gives one Key, or all keys with a Prefix, a fixed Plan or their own Rate, Rates, Burst and BillingDay.
// It is an entry of Limit.Overrides. [spec.Override] describes the fields.
type Override = spec.Override
