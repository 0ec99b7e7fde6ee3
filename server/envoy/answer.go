package envoy

import (
	"math"
	"net/http"
	"strconv"
	"time"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	rlsv3 "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/lib/web"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/server/internal/envoy/rules"
)

// units are the units of an answer, the longest first.
var units = []rules.Unit{rules.Year, rules.Month, rules.Week, rules.Day, rules.Hour, rules.Minute, rules.Second}

// statusParts has the messages of one status, so that they need one allocation.
type statusParts struct {
	status rlsv3.RateLimitResponse_DescriptorStatus
	limit  rlsv3.RateLimitResponse_RateLimit
	reset  durationpb.Duration
}

// answer describes the decisions.
func (c call) answer(all []descriptor) *rlsv3.RateLimitResponse {
	response := &rlsv3.RateLimitResponse{
		OverallCode: rlsv3.RateLimitResponse_OK,
		Statuses:    make([]*rlsv3.RateLimitResponse_DescriptorStatus, len(all)),
	}
	parts := make([]statusParts, len(all))
	var tightest *statusParts
	for i := range all {
		d, p := &all[i], &parts[i]
		response.Statuses[i] = &p.status
		p.status.Code = rlsv3.RateLimitResponse_OK
		if d.Kind == rules.Unlimited {
			p.status.LimitRemaining = math.MaxUint32
		}
		if d.limiter == nil || d.suspended() {
			continue
		}
		p.describe(d, c.began)
		if d.exceeded() {
			p.status.Code = rlsv3.RateLimitResponse_OVER_LIMIT
		}
		if d.denies() {
			response.OverallCode = rlsv3.RateLimitResponse_OVER_LIMIT
		}
		tighter := tightest == nil || p.replaces(tightest, d)
		if tighter && !d.Shadow {
			tightest = p
		}
	}
	if c.server.cfg.Headers && tightest != nil {
		response.ResponseHeadersToAdd = tightest.headers()
	}
	if deniedByOutage(all) {
		status := &corev3.HeaderValue{Key: web.StatusHeader, Value: strconv.Itoa(http.StatusServiceUnavailable)}
		response.ResponseHeadersToAdd = append(response.ResponseHeadersToAdd, status)
	}
	return response
}

// deniedByOutage reports whether the call is denied, but only because owners are unresponsive.
// The answer stays OVER_LIMIT, because Envoy lets a request pass after an error by default.
func deniedByOutage(all []descriptor) (denied bool) {
	for i := range all {
		if d := &all[i]; d.limiter != nil && d.denies() {
			if !d.decision.EmptyShare && d.decision.Source != jatah.SourceDeny {
				return false
			}
			denied = true
		}
	}
	return denied
}

// suspended reports whether the descriptor has passed under a limit in dry run. Its status must have no limit, or Envoy
// would tell clients to slow down. A rule in shadow_mode has none either, but reports its remainder.
func (d *descriptor) suspended() bool { return d.limit.DryRun && d.decision.OK && !d.Shadow }

// replaces reports whether the status of d supplies the headers instead of an earlier one. Among windows of the rules,
// that is the last that denies by itself, or else the first with the smallest remainder, as in envoyproxy/ratelimit.
// Any other limit wins a tie by the longer wait.
func (p *statusParts) replaces(earlier *statusParts, d *descriptor) bool {
	left, earlierLeft := p.status.LimitRemaining, earlier.status.LimitRemaining
	bothReset := p.status.DurationUntilReset != nil && earlier.status.DurationUntilReset != nil
	tie := left == earlierLeft && p.status.Code == earlier.status.Code
	if tie && bothReset && d.Kind != rules.Window {
		return p.reset.Seconds > earlier.reset.Seconds
	}
	deniesAlone := d.denies() && !d.Quota
	return deniesAlone || left < earlierLeft
}

// describe writes the limit, the remainder and the reset of a descriptor.
func (p *statusParts) describe(d *descriptor, now time.Time) {
	rate := d.shownRate()
	if d.Kind == rules.Window && rate == d.Rate() { // Rate lowers a count that is too fast for a node
		rate.Count = int64(d.Count)
	}
	if d.decision.Blocked {
		rate.Count = 0
	}
	p.limit.Name = d.Name
	setRate(&p.limit, rate)
	if !d.over() {
		p.status.LimitRemaining = clamp(d.decision.Remaining)
	}
	allowedByGuess := d.decision.Guessed && !d.over()
	if d.Shadow || allowedByGuess {
		return // Envoy makes its X-RateLimit headers only from statuses with a current limit
	}
	p.status.CurrentLimit = &p.limit
	reset := d.untilReset(now)
	if reset == jatah.Never {
		return
	}
	p.reset.Seconds = web.CeilSeconds(reset)
	p.status.DurationUntilReset = &p.reset
}

// untilReset returns the time left in a window of the rules. For other limits it returns the retry delay of a denied
// request, or the wait that belongs to the remainder. It is Never for a permanent block.
func (d *descriptor) untilReset(now time.Time) time.Duration {
	switch {
	case d.decision.Blocked:
		return d.decision.RetryAfter
	case d.Kind == rules.Window && len(d.limit.Rates) == 0:
		return untilWindowEnds(d.limit, now)
	case d.over() && d.decision.RetryAfter != jatah.Never:
		return d.decision.RetryAfter
	}
	return d.decision.RefillAfter
}

// shownRate picks the single rate that a status can report. A decision does not say which of several rates denied it,
// so this is the rate with the shortest period that explains the wait, or else the one with the smallest count.
func (d *descriptor) shownRate() jatah.Rate {
	if len(d.limit.Rates) == 0 {
		return d.limit.Rate
	}
	smallest := d.limit.Rates[0]
	var denying jatah.Rate
	for _, rate := range d.limit.Rates {
		if rate.Count < smallest.Count {
			smallest = rate
		}
		explainsWait := d.over() && d.longestWait(rate) >= d.decision.RetryAfter
		shortestSoFar := denying.Per == 0 || rate.Per < denying.Per
		if explainsWait && shortestSoFar {
			denying = rate
		}
	}
	if denying.Per == 0 {
		return smallest
	}
	return denying
}

// longestWait returns how long a rate can make the hits wait, unless the key is in debt.
func (d *descriptor) longestWait(rate jatah.Rate) time.Duration {
	refills := d.limit.Algorithm == spec.TokenBucket || d.limit.Algorithm == spec.LeakyBucket
	if refills && d.hits < rate.Count {
		return (rate.Per/time.Duration(rate.Count) + 1) * time.Duration(max(1, d.hits))
	}
	return rate.Per
}

// setRate writes a rate with the longest unit that divides its period. Without such a unit it counts per second.
func setRate(limit *rlsv3.RateLimitResponse_RateLimit, rate jatah.Rate) {
	period := max(rate.Per, time.Nanosecond)
	for _, unit := range units {
		length := unit.Duration()
		if period%length != 0 {
			continue
		}
		limit.RequestsPerUnit = clamp(rate.Count)
		limit.Unit = rlsv3.RateLimitResponse_RateLimit_Unit(unit)
		if period != length {
			limit.UnitMultiplier = wrapperspb.UInt32(clamp(int64(period / length)))
		}
		return
	}
	limit.RequestsPerUnit = uint32(min(math.Ceil(float64(rate.Count)/period.Seconds()), math.MaxUint32))
	limit.Unit = rlsv3.RateLimitResponse_RateLimit_SECOND
}

func clamp(n int64) uint32 { return uint32(min(max(n, 0), math.MaxUint32)) }

func (p *statusParts) headers() []*corev3.HeaderValue {
	headers := []*corev3.HeaderValue{
		{Key: "RateLimit-Limit", Value: strconv.FormatInt(int64(p.limit.RequestsPerUnit), 10)},
		{Key: "RateLimit-Remaining", Value: strconv.FormatInt(int64(p.status.LimitRemaining), 10)},
		{Key: "RateLimit-Reset", Value: strconv.FormatInt(p.reset.Seconds, 10)},
	}
	if guessed := p.status.CurrentLimit == nil; guessed {
		return headers[:1]
	}
	blockedForever := p.status.DurationUntilReset == nil
	if blockedForever {
		return headers[:2]
	}
	return headers
}
