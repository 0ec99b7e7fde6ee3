package middleware

import (
	"cmp"
	"fmt"
	"math"
	"slices"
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
	p := r.Pause.withDefaults()
	use := slices.IndexFunc(r.Uses, func(u Use) bool { return p.Limit == "" || u.Limit == p.Limit })
	bad := func(format string, args ...any) error {
		return fmt.Errorf("%w: the pause of rule %q %s", ErrConfig, r.Name, fmt.Sprintf(format, args...))
	}
	switch {
	case len(r.Uses) == 0:
		return bad("has nothing to count: the rule has no limit that could refuse")
	case use < 0:
		return bad("counts refusals by the limit %q, which the rule does not use: name one of its limits", p.Limit)
	case p.After < 0 || p.Base < 0 || p.Max < 0 || p.Forget < 0:
		return bad("has a number below 0: After, Base, Max and Forget must be positive, or 0 for the default")
	case p.Base > p.Max:
		return bad("begins with %v, which is longer than its Max of %v", p.Base, p.Max)
	case p.Factor < 1 || math.IsNaN(p.Factor):
		return bad("has the factor %v; it must be 1 or more", p.Factor)
	}
	r.pause = &pause{use: use, after: int32(min(p.After, math.MaxInt32)), lengths: p.lengths(), forget: int64(p.Forget)}
	return nil
}

func (p Pause) withDefaults() Pause {
	p.After = cmp.Or(p.After, 10)
	p.Base = cmp.Or(p.Base, time.Second)
	p.Max = cmp.Or(p.Max, max(15*time.Minute, p.Base))
	p.Factor = cmp.Or(p.Factor, 2)
	p.Forget = cmp.Or(p.Forget, p.Max)
	return p
}

// lengths returns the pause of each step, in nanoseconds.
func (p Pause) lengths() (all []int64) {
	for length := float64(p.Base); length < float64(p.Max) && len(all) < maxLevels; length *= p.Factor {
		all = append(all, int64(length))
		if p.Factor == 1 {
			return all
		}
	}
	return append(all, int64(p.Max))
}

// penalty is the pause state of one key.
type penalty struct {
	settings *pause
	until    int64 // end of the last pause
	opens    int64 // when the limit would admit the last refused request
	quiet    int64 // start of the quiet time: the last refusal or the end of the pause
	level    int32 // how many steps it has climbed
	refusals int32 // since the last pause
}

// age lowers the penalty by the quiet time that has passed.
func (pen *penalty) age(now int64) {
	steps := (now - pen.quiet) / pen.settings.forget
	if steps < 1 {
		return // also during a pause, when quiet is in the future
	}
	pen.refusals = 0
	pen.level -= int32(min(steps, int64(pen.level)))
	pen.quiet += steps * pen.settings.forget
}

// over reports whether the entry can be deleted.
func (pen *penalty) over(now int64) bool {
	return pen.level == 0 && pen.refusals == 0 && pen.until <= now
}

// refuse notes a refusal by the limit, and returns the rest of the pause, 0 if there is none.
func (pen *penalty) refuse(now int64) int64 {
	if pen.until > now {
		return pen.until - now // decided before the pause began
	}
	pen.age(now)
	pen.refusals++
	pen.quiet = now
	if pen.refusals < pen.settings.after {
		return 0
	}
	rest := pen.settings.lengths[min(int(pen.level), len(pen.settings.lengths)-1)]
	pen.refusals = 0
	pen.until = now + rest
	pen.quiet = pen.until
	pen.level = min(pen.level+1, int32(max(1, len(pen.settings.lengths)-1)))
	return rest
}

// less reports whether pen should be evicted before o. Keys that are not paused go first, ordered by steps, refusals
// and age. Among paused keys, the shorter pause goes first.
func (pen *penalty) less(o *penalty, now int64) bool {
	if a, b := max(0, pen.until-now), max(0, o.until-now); a != b {
		return a < b
	}
	if pen.level != o.level {
		return pen.level < o.level
	}
	if pen.refusals != o.refusals {
		return pen.refusals < o.refusals
	}
	return pen.quiet < o.quiet
}

// refuseIfPaused refuses the request if its key is paused, and reports whether it has done so.
func (v *Verdict) refuseIfPaused() bool {
	p := v.rule.pause
	if p == nil {
		return false
	}
	t := &v.Takes[p.use]
	e := v.edge
	rest, opens := e.penalties.rest(e.since(), v.Rule, t.Key)
	if rest == 0 {
		return false
	}
	wait := time.Duration(max(rest, opens)) // the client must not return before the limit admits it
	v.Paused = true
	v.RetryAfter = wait
	v.Violated = append(v.Violated, t.Name)
	t.refused = true
	t.Decision = jatah.Decision{RetryAfter: wait, ResetAfter: wait}
	if l, ok := e.node.Lookup(t.Name); ok {
		t.limiter = l
		t.Decision.Mode = l.Limit().Mode
	}
	return true
}

// countRefusal counts a refusal by the limit whose key can be paused. A block does not count, because the pause
// would go on after the block is removed.
func (v *Verdict) countRefusal() {
	p := v.rule.pause
	if p == nil || v.Err != nil || v.Paused || v.Blocked {
		return
	}
	t := &v.Takes[p.use]
	e := v.edge
	if !t.refused || t.ownerSilent() {
		return // another limit refused, or the request is undecided
	}
	wait := t.Decision.RetryAfter
	if wait == jatah.Never {
		wait = 0 // a cheaper request may pass
	}
	rest := e.penalties.refuse(e.since(), v.Rule, t.Key, int64(wait), p)
	if rest > 0 {
		v.Paused = true
		v.RetryAfter = max(v.RetryAfter, time.Duration(rest))
	}
}

// since returns the clock for penalties, in nanoseconds.
func (e *Edge) since() int64 { return int64(time.Since(e.start)) }
