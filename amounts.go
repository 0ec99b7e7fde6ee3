package jatah

import (
	"maps"
	"slices"
	"sync"

	"github.com/jatah-io/jatah/hybrid"
)

// With returns a Limiter for the same keys under other amounts, such as those in a customer's row of your database.
// A key keeps what it has used, as in a change of plan: after 9000 of 10 000, amounts of 20 000 leave 11 000.
// No node needs to know the amounts beforehand. See docs/how-to/limit-in-the-request.md.
//
// Fields that are zero keep the values of l, and rates are matched by their period, as in [spec.Plan]. An override
// wins over the amounts. The BillingDay stays, unless the override has one.
//
// With is cheap enough for each request, and the Limiter may be kept. If a later definition of the limit does not fit
// the amounts, a kept Limiter uses those of its plan or limit.
//
// The error is ErrInvalid if the amounts do not fit the limit, or if l is a definition from [Node.Resolve]. It is
// ErrOverflow if the node has no room: different amounts count like the definitions of Resolve, within the same bound.
func (l *Limiter) With(amounts Plan) (*Limiter, error) {
	if amounts.IsZero() {
		return l, nil
	}
	plan, err := l.limit.With(amounts, l.wrapPlan)
	if err != nil {
		return nil, err
	}
	return limiterOf(plan), nil
}

// PreviewWith is like [Limiter.With], but the node keeps nothing of the amounts. So a caller who may only look cannot
// use up the room for them. Use the Limiter at once, for Limit, Peek and Reset, and not to take.
func (l *Limiter) PreviewWith(amounts Plan) (*Limiter, error) {
	if amounts.IsZero() {
		return l, nil
	}
	plan, err := l.limit.PreviewWith(amounts, l.wrapPlan)
	if err != nil {
		return nil, err
	}
	return limiterOf(plan), nil
}

// wrapPlan makes the Limiter that the engine keeps with the amounts of a request. limiterOf returns it.
func (l *Limiter) wrapPlan(plan *hybrid.Limit) any { return l.newPlan(plan) }

// hasAmounts reports whether l comes from With.
func (l *Limiter) hasAmounts() bool { return l.root != nil && l.limit.Wrapper() != nil }

// limiterSet counts the calls of Wait for each Limiter. So a refund need not look at thousands that have no waiters.
// The zero value is ready to use.
type limiterSet struct {
	mu    sync.Mutex
	calls map[*Limiter]int
}

func (s *limiterSet) add(l *Limiter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.calls == nil {
		s.calls = map[*Limiter]int{}
	}
	s.calls[l]++
}

func (s *limiterSet) remove(l *Limiter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls[l]--
	if s.calls[l] == 0 {
		delete(s.calls, l)
	}
}

func (s *limiterSet) list() []*Limiter {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.calls) == 0 {
		return nil
	}
	return slices.Collect(maps.Keys(s.calls))
}
