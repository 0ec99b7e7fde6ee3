package middleware

import (
	"fmt"
	"math"
	"time"

	"github.com/jatah-io/jatah"
)

// Pause is a growing penalty for a key that keeps sending after refusals. A paused key is refused from local memory,
// without asking the limit. The first pause lasts Base. Each further pause is Factor times longer, up to Max. Requests
// during a pause do not extend it, so a client that blindly retries gets out again.
//
// Each instance keeps its own pauses. The limits hold for the whole cluster regardless.
type Pause struct {
	// Limit names the use whose refusals count and whose key is paused. The default is the first use. Its key should
	// contain the address or a verified account, so that attackers cannot pause other people.
	Limit string `yaml:"limit,nonempty" want:"the name of one of the limits of the rule"`
	// After is the number of refusals before each pause. The default is 10.
	After int `yaml:"after" min:"1" want:"how many refusals make a pause, such as 10"`
	// Base is the first pause, by default a second.
	Base time.Duration `yaml:"base" min:"1ms"`
	// Max is the longest pause, by default 15 minutes.
	Max time.Duration `yaml:"max" min:"1ms"`
	// Factor multiplies the pause at each step. It is at least 1, and the default is 2.
	Factor float64 `yaml:"factor" min:"1" want:"a factor such as 2"`
	// Forget is the quiet time after which the refusals are forgotten and the next pause is one step shorter. A key is
	// quiet while it is neither refused nor paused. The default is Max.
	Forget time.Duration `yaml:"forget" min:"1ms"`
}

// pause is a Pause that has been checked.
type pause struct {
	use     int
	after   int32
	lengths []int64 // ns for each step; the last one repeats
	forget  int64   // ns
}

// maxLevels bounds the steps of a pause. A Factor just above 1 needs many steps to reach Max.
const maxLevels = 1000

// addPause checks the pause of a rule, if it has one.
func (r *rule) addPause() error {
	if r.Pause == nil {
		return nil
	}
	p := r.Pause
	bad := func(format string, args ...any) error {
		return fmt.Errorf("%w: the pause of rule %q %s", ErrConfig, r.Name, fmt.Sprintf(format, args...))
	}
	c := &pause{use: -1, after: int32(min(p.After, math.MaxInt32)), forget: int64(p.Forget)}
	for i, u := range r.Uses {
		if c.use < 0 && (p.Limit == "" || u.Limit == p.Limit) {
			c.use = i
		}
	}
	base, most, factor := p.Base, p.Max, p.Factor
	if base == 0 {
		base = time.Second
	}
	if most == 0 {
		most = max(15*time.Minute, base)
	}
	if factor == 0 {
		factor = 2
	}
	if c.after == 0 {
		c.after = 10
	}
	if c.forget == 0 {
		c.forget = int64(most)
	}
	switch {
	case len(r.Uses) == 0:
		return bad("has nothing to count: the rule has no limit that could refuse")
	case c.use < 0:
		return bad("counts refusals by the limit %q, which the rule does not use: name one of its limits", p.Limit)
	case c.after < 0 || base < 0 || most < 0 || c.forget < 0:
		return bad("has a number below 0: After, Base, Max and Forget must be positive, or 0 for the default")
	case base > most:
		return bad("begins with %v, which is longer than its Max of %v", base, most)
	case !(factor >= 1):
		return bad("has the factor %v; it must be 1 or more", factor)
	}
	r.pause = c
	for length := float64(base); length < float64(most) && len(c.lengths) < maxLevels; length *= factor {
		c.lengths = append(c.lengths, int64(length))
		if factor == 1 {
			return nil
		}
	}
	c.lengths = append(c.lengths, int64(most))
	return nil
}

// penalty is the pause state of one key.
type penalty struct {
	p        *pause
	until    int64 // end of the last pause
	opens    int64 // when the limit would admit the last refused request
	quiet    int64 // start of the quiet time: the last refusal or the end of the pause
	level    int32 // how many steps it has climbed
	refusals int32 // since the last pause
}

// age lowers the penalty by the quiet time that has passed.
func (y *penalty) age(now int64) {
	steps := (now - y.quiet) / y.p.forget
	if steps < 1 {
		return // also during a pause, when quiet is in the future
	}
	y.refusals = 0
	y.level -= int32(min(steps, int64(y.level)))
	y.quiet += steps * y.p.forget
}

// over reports whether the entry can be deleted.
func (y *penalty) over(now int64) bool { return y.level == 0 && y.refusals == 0 && y.until <= now }

// refuse notes a refusal by the limit, and returns the rest of the pause, 0 if there is none.
func (y *penalty) refuse(now int64) int64 {
	if y.until > now {
		return y.until - now // decided before the pause began
	}
	y.age(now)
	y.refusals++
	y.quiet = now
	if y.refusals < y.p.after {
		return 0
	}
	rest := y.p.lengths[min(int(y.level), len(y.p.lengths)-1)]
	y.refusals, y.until = 0, now+rest
	y.quiet = y.until
	y.level = min(y.level+1, int32(max(1, len(y.p.lengths)-1)))
	return rest
}

// less reports whether y should be evicted before o. Keys that are not paused go first, ordered by steps, refusals and
// age. Among paused keys, the shorter pause goes first.
func (y *penalty) less(o *penalty, now int64) bool {
	if a, b := max(0, y.until-now), max(0, o.until-now); a != b {
		return a < b
	}
	if y.level != o.level {
		return y.level < o.level
	}
	if y.refusals != o.refusals {
		return y.refusals < o.refusals
	}
	return y.quiet < o.quiet
}

// paused refuses a request of a key that is paused.
func (v *Verdict) paused() bool {
	p := v.rule.pause
	if p == nil {
		return false
	}
	t, e := &v.Takes[p.use], v.edge
	rest, opens := e.penalties.rest(e.since(), v.Rule, t.Key)
	if rest == 0 {
		return false
	}
	wait := time.Duration(max(rest, opens)) // the client must not return before the limit admits it
	v.Paused, v.RetryAfter = true, wait
	v.Violated, t.refused = append(v.Violated, t.Name), true
	t.Decision = jatah.Decision{RetryAfter: wait, ResetAfter: wait}
	if l, ok := e.node.Lookup(t.Name); ok {
		t.limiter, t.Decision.Mode = l, l.Limit().Mode
	}
	return true
}

// punish counts a refusal by the limit whose key can be paused.
func (v *Verdict) punish() {
	p := v.rule.pause
	if p == nil || v.Err != nil || v.Paused {
		return
	}
	t, e := &v.Takes[p.use], v.edge
	if !t.refused || t.unasked() {
		return // another limit refused, or the request is undecided
	}
	wait := t.Decision.RetryAfter
	if wait == jatah.Never {
		wait = 0 // a cheaper request may pass
	}
	if rest := e.penalties.refuse(e.since(), v.Rule, t.Key, int64(wait), p); rest > 0 {
		v.Paused, v.RetryAfter = true, max(v.RetryAfter, time.Duration(rest))
	}
}

// since returns the clock for penalties, in nanoseconds.
func (e *Edge) since() int64 { return int64(time.Since(e.start)) }
