package middleware

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/jatah-io/jatah"
)

// A Ban temporarily locks out a key that keeps sending requests after it was denied. A banned key is denied from local
// memory, without consulting the limit. The first ban lasts Base, and each further ban twice as long, up to Max.
// Requests during a ban do not extend it, so a client that retries blindly still recovers.
//
// Each instance keeps its own bans, for up to 16,384 keys. Beyond that, it evicts the keys with the mildest history.
// The limits hold for the whole cluster regardless.
type Ban struct {
	// Limit names the limit whose denials count and whose key is banned. The default is the rule's first limit. The key
	// should contain the address or a verified account, so that attackers cannot get other people banned.
	Limit string `yaml:"limit,nonempty" want:"the name of one of the limits of the rule"`
	// After is the number of denials before each ban. The default is 10.
	After int `yaml:"after" min:"1" want:"the number of denials that trigger a ban, such as 10"`
	// Base is the first ban, by default a second.
	Base time.Duration `yaml:"base" min:"1ms"`
	// Max is the longest ban, by default 15 minutes.
	Max time.Duration `yaml:"max" min:"1ms"`
	// Forget is the quiet time after which the denials are forgotten and the next ban is one step shorter. A key is
	// quiet while it is neither denied nor banned. The default is Max.
	Forget time.Duration `yaml:"forget" min:"1ms"`
}

// banPolicy is a validated Ban.
type banPolicy struct {
	after   int32
	lengths []int64 // ns for each step; the last one repeats
	forget  int64   // ns
}

// ruleBan applies the ban of a rule to the key of one of its limits.
type ruleBan struct {
	rule   string
	limit  int // index into Rule.Limits and Verdict.Takes
	policy *banPolicy
}

// addBan validates the ban of a rule, if it has one.
func (r *rule) addBan() error {
	if r.Ban == nil {
		return nil
	}
	p := r.Ban.withDefaults()
	limit := slices.IndexFunc(r.Limits, func(u RuleLimit) bool { return p.Limit == "" || u.Limit == p.Limit })
	bad := func(format string, args ...any) error {
		return fmt.Errorf("%w: the ban of rule %q %s", ErrConfig, r.Name, fmt.Sprintf(format, args...))
	}
	switch {
	case len(r.Limits) == 0:
		return bad("has nothing to count: the rule has no limit that could deny")
	case limit < 0:
		return bad("counts denials by the limit %q, which the rule does not use: name one of its limits", p.Limit)
	case p.After < 0 || p.Base < 0 || p.Max < 0 || p.Forget < 0:
		return bad("has a negative value: After, Base, Max and Forget must be positive, or 0 for the default")
	case p.Base > p.Max:
		return bad("begins with %v, which is longer than its Max of %v", p.Base, p.Max)
	}
	policy := &banPolicy{after: int32(min(p.After, math.MaxInt32)), lengths: p.lengths(), forget: int64(p.Forget)}
	r.bans = []ruleBan{{rule: r.Name, limit: limit, policy: policy}}
	return nil
}

func (p Ban) withDefaults() Ban {
	p.After = cmp.Or(p.After, 10)
	p.Base = cmp.Or(p.Base, time.Second)
	p.Max = cmp.Or(p.Max, max(15*time.Minute, p.Base))
	p.Forget = cmp.Or(p.Forget, p.Max)
	return p
}

// lengths returns the ban of each step, in nanoseconds.
func (p Ban) lengths() (all []int64) {
	for length := uint64(p.Base); length < uint64(p.Max); length *= 2 { // unsigned, so that doubling cannot overflow
		all = append(all, int64(length))
	}
	return append(all, int64(p.Max))
}

// banEntry is the state of one key.
type banEntry struct {
	policy     *banPolicy
	until      int64 // end of the last ban
	admitsAt   int64 // when the limit would admit the last denied request
	quietSince int64 // start of the quiet time: the last denial or the end of the ban
	level      int32 // how many steps it has climbed
	denials    int32 // since the last ban
}

// age lowers the level by the quiet time that has passed.
func (entry *banEntry) age(now int64) {
	steps := (now - entry.quietSince) / entry.policy.forget
	if steps < 1 {
		return // also during a ban, when quietSince is in the future
	}
	entry.denials = 0
	entry.level -= int32(min(steps, int64(entry.level)))
	entry.quietSince += steps * entry.policy.forget
}

// expired reports whether the entry can be deleted.
func (entry *banEntry) expired(now int64) bool {
	return entry.level == 0 && entry.denials == 0 && entry.until <= now
}

// deny records a denial by the limit, and returns the rest of the ban, 0 if there is none.
func (entry *banEntry) deny(now int64) int64 {
	if entry.until > now {
		return entry.until - now // decided before the ban began
	}
	entry.age(now)
	entry.denials++
	entry.quietSince = now
	if entry.denials < entry.policy.after {
		return 0
	}
	remaining := entry.policy.lengths[min(int(entry.level), len(entry.policy.lengths)-1)]
	entry.denials = 0
	entry.until = now + remaining
	entry.quietSince = entry.until
	entry.level = min(entry.level+1, int32(max(1, len(entry.policy.lengths)-1)))
	return remaining
}

// less reports whether entry should be evicted before o. Keys that are not banned go first, ordered by steps, denials
// and age. Among banned keys, the shorter ban goes first.
func (entry *banEntry) less(o *banEntry, now int64) bool {
	if a, b := max(0, entry.until-now), max(0, o.until-now); a != b {
		return a < b
	}
	if entry.level != o.level {
		return entry.level < o.level
	}
	if entry.denials != o.denials {
		return entry.denials < o.denials
	}
	return entry.quietSince < o.quietSince
}

// denyIfBanned denies the request if one of its keys is banned, and reports whether it has done so.
func (v *Verdict) denyIfBanned() bool {
	rs := v.set
	for _, ban := range v.rule.bans {
		t := &v.Takes[ban.limit]
		remaining, limitWait := rs.bans.remaining(rs.now(), ban.rule, t.Key)
		if remaining == 0 {
			continue
		}
		v.Banned = true
		v.RetryAfter = max(v.RetryAfter, time.Duration(max(remaining, limitWait))) // both must have passed
		if !t.denied {
			v.Violated = append(v.Violated, t.Name)
		}
		t.denied = true
		t.Decision = jatah.Decision{RetryAfter: v.RetryAfter, ResetAfter: v.RetryAfter}
		if l, err := rs.node.Resolve(t.Name); err == nil {
			t.limiter = l
			t.Decision.Mode = l.Limit().Mode
		}
	}
	return v.Banned
}

// countDenial counts a denial by the limits whose keys can be banned. A block does not count, because the ban
// would go on after the block is removed.
func (v *Verdict) countDenial() {
	if v.Err != nil || v.Banned || v.Blocked {
		return
	}
	rs := v.set
	for _, ban := range v.rule.bans {
		t := &v.Takes[ban.limit]
		if !t.denied || t.ownerUnresponsive() {
			continue // another limit denied, or the request is unavailable
		}
		wait := t.Decision.RetryAfter
		if wait == jatah.Never {
			wait = 0 // a cheaper request may pass
		}
		if remaining := rs.bans.deny(rs.now(), ban.rule, t.Key, int64(wait), ban.policy); remaining > 0 {
			v.Banned = true
			v.RetryAfter = max(v.RetryAfter, time.Duration(remaining))
		}
	}
}

// now returns the clock for bans, in nanoseconds.
func (rs *RuleSet) now() int64 { return int64(time.Since(rs.start)) }
