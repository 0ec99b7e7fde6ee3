package middleware

import (
	"fmt"
	"net/http"
	"slices"
)

// CheckForwardAuth returns nil if no rule needs to see the end of a request. Otherwise the error wraps
// ErrConfig and names a rule that holds permits, has a queue, or charges or refunds afterwards.
func (rs *RuleSet) CheckForwardAuth() error {
	for _, r := range rs.rules {
		for _, u := range r.Limits {
			l, ok := rs.lookup(&u)
			switch {
			case ok && l.Limit().Queued():
				return fmt.Errorf("%w: rule %q uses the limit %q, which has a queue, and a proxy does not wait: "+
					"use a limit without a queue", ErrConfig, r.Name, u.Limit)
			case u.Counts != nil || len(u.After) > 0:
				return fmt.Errorf("%w: rule %q charges for the limit %q when a request is over, "+
					"which forward auth does not see: use the middleware", ErrConfig, r.Name, u.Limit)
			}
		}
		if len(r.permits) > 0 {
			return fmt.Errorf("%w: rule %q uses the limit %q, which counts requests in flight, "+
				"but forward auth does not see when a request ends: use a limit that has a rate, or the middleware",
				ErrConfig, r.Name, r.Limits[r.permits[0]].Limit)
		}
	}
	return nil
}

// FromProxy reports whether a request comes directly from a trusted proxy.
func (rs *RuleSet) FromProxy(r *http.Request) bool { return rs.client.TrustedPeer(r.RemoteAddr) }

// Rules returns the names of the rules, in order.
func (rs *RuleSet) Rules() []string {
	names := make([]string, len(rs.rules))
	for i, r := range rs.rules {
		names[i] = r.Name
	}
	return names
}

// Only restricts the request to the named rules. They keep their order. Without names, all rules apply.
func (q *Request) Only(names ...string) { q.only = names }

func (q *Request) allows(r *rule) bool { return len(q.only) == 0 || slices.Contains(q.only, r.Name) }
