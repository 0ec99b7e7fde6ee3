package middleware

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/jatah-io/jatah"
)

// Rule selects requests, names their limits and configures their denials.
type Rule struct {
	// Name appears in metrics, logs and reports. The default is the position, such as "rule-1".
	Name string
	// When lists conditions that must all hold. An empty list always holds.
	When []Condition
	// Limits lists the limits to charge, all or none. A rule without Limits exempts the request.
	Limits []RuleLimit
	// DryRun counts denials but admits every request.
	DryRun bool
	// Ban is an optional, growing ban for a key that keeps sending after denials.
	Ban *Ban
	// Soft optionally warns the application before a limit is reached.
	Soft *Soft
	// Response configures denials. The default is Config.Response.
	Response *Response
}

// RuleLimit describes how a request is charged to one limit.
type RuleLimit struct {
	// Limit is the limit's name. It must be defined on the node before [New] is called.
	Limit string
	// Plan optionally returns the client's plan. For "" or an unknown plan, the limit's own amounts apply.
	Plan func(*Request) string
	// Quota optionally returns the client's own amounts, as for [jatah.Limiter.With]. The zero value changes nothing.
	// An error of With becomes the error of the request's Verdict.
	Quota func(*Request) jatah.Plan
	// Key lists the parts of the key, at least one. If a request lacks a part, the rule does not match.
	Key []KeyPart
	// Cost is taken before the request is served. The default is the path's entry in Limit.Costs, or 1. A concurrency
	// limit has no cost.
	Cost Cost
	// Counts reports whether a response with this status counts. If not, the tokens are refunded. A panic always
	// counts, and so does a client that hangs up before the result. If Counts is nil, every request counts.
	Counts func(status int) bool
	// After lists extra costs that are charged as debt when the request is over.
	After []After
	// Candidates names limits to measure beside Limit; see [RuleSet.Candidates]. They get the same keys and costs, and
	// their decisions have no effect. They must be defined on the node, count tokens, have no parent and have no other
	// use.
	Candidates []string
}

// rule is a Rule that has been checked.
type rule struct {
	Rule
	// limiters has the limit of each use. While a rule holds them, a flood of other definitions cannot evict them.
	limiters []*jatah.Limiter
	tokens   []int // the uses that take tokens
	permits  []int // the uses that hold permits
	// needsResponse is true if a cost depends on the response.
	needsResponse bool
	response      *Response
	pageType      []string // the Content-Type of Response.Page
	counts        *counters
	ban           *banPolicy
	// candidates has a list for each use. It is nil if no use has candidates.
	candidates [][]*candidate
	warned     *atomic.Bool // warnAddress has logged
	position   int          // in Config.Rules
	// listsParents is true if Limits has the parents of its limits too, so that a take must not add them.
	listsParents bool
}

// warnAddress warns once that a rule counts accounts by address. A whole office would then share one visitor's limit.
func (rs *RuleSet) warnAddress(r *rule) {
	if r.warned.Swap(true) {
		return
	}
	rs.log.Warn("a rule counts logged-in users by address, so all users behind one address share one key: if that is "+
		"not intended, put a rule for accounts before it, or give it the condition Anonymous (for: anonymous)", "rule",
		r.Name)
}

func (rs *RuleSet) compile(i int, r Rule) (*rule, error) {
	c := &rule{Rule: r, response: r.Response, warned: new(atomic.Bool), position: i}
	c.Limits = nil // add appends them
	if c.Name == "" {
		c.Name = fmt.Sprintf("rule-%d", i+1)
	}
	if c.response == nil {
		c.response = &rs.cfg.Response
	}
	for _, u := range r.Limits {
		l, err := rs.node.Resolve(u.Limit)
		if errors.Is(err, jatah.ErrUnknownLimit) {
			return nil, fmt.Errorf("%w: rule %q uses the limit %q, which is not defined: define it on the node first",
				ErrConfig, c.Name, u.Limit)
		}
		if err != nil {
			return nil, fmt.Errorf("%w: rule %q: %w", ErrConfig, c.Name, err)
		}
		if len(u.Key) == 0 {
			return nil, fmt.Errorf("%w: rule %q has no key for the limit %q: say whose usage counts, "+
				"for example ByIP", ErrConfig, c.Name, u.Limit)
		}
		holdsPermit := l.Limit().Algorithm == jatah.Concurrency
		if holdsPermit && slices.Contains(c.limiters, l) {
			return nil, fmt.Errorf("%w: rule %q uses the limit %q twice: a request holds one permit; remove one use",
				ErrConfig, c.Name, u.Limit)
		}
		hasCost := u.Cost != nil || u.Counts != nil || u.After != nil
		needsTokens := hasCost || u.Candidates != nil
		if holdsPermit && needsTokens {
			return nil, fmt.Errorf("%w: rule %q has a cost or a candidate for the limit %q, "+
				"which counts requests in flight: remove it", ErrConfig, c.Name, u.Limit)
		}
		c.add(u, l)
	}
	if err := rs.compileResponse(c); err != nil {
		return nil, err
	}
	if err := rs.addCandidates(c); err != nil {
		return nil, err
	}
	if err := c.addBan(); err != nil {
		return nil, err
	}
	return c, nil
}

// add appends a use of the limit l, without its candidates.
func (r *rule) add(u RuleLimit, l *jatah.Limiter) {
	if l.Limit().Algorithm == jatah.Concurrency {
		r.permits = append(r.permits, len(r.Limits))
	} else {
		r.tokens = append(r.tokens, len(r.Limits))
	}
	r.Limits = append(r.Limits, u)
	r.limiters = append(r.limiters, l)
	r.needsResponse = r.needsResponse || u.settlesLate()
}

// clearUses removes all uses, with their candidates.
func (r *rule) clearUses() {
	r.Limits = nil
	r.limiters = nil
	r.tokens = nil
	r.permits = nil
	r.candidates = nil
}

// The levels of strictness.
const (
	exempts = iota // also if no rule matches
	observes
	enforces
)

func (r *rule) strictness() int {
	switch {
	case r == nil || len(r.Limits) == 0:
		return exempts
	case r.DryRun:
		return observes
	}
	return enforces
}
