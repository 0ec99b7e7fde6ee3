// Package forwardauth checks that rules can work under forward auth. There a proxy asks once, before it passes a
// request on, so the node can neither delay the request nor see how it ends.
package forwardauth

import (
	"fmt"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/node"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/middleware"
)

// Check rejects a rule that holds permits, has a queue, or charges or refunds afterwards. n is the node of the rules.
// The error wraps [middleware.ErrConfig].
func Check(n *jatah.Node, rules *middleware.RuleSet) error {
	for _, r := range rules.Config().Rules {
		for _, u := range r.Limits {
			l, err := (*node.Node)(n).Resolve(u.Limit)
			defined := err == nil // the limit may have been removed since the rules were built
			switch {
			case defined && l.Limit().Queued():
				return fmt.Errorf("%w: rule %q uses the limit %q, which has a queue, and a proxy does not wait: "+
					"use a limit without a queue", middleware.ErrConfig, r.Name, u.Limit)
			case u.Counts != nil || len(u.After) > 0:
				return fmt.Errorf("%w: rule %q charges for the limit %q when a request is over, "+
					"which forward auth does not see: use the middleware", middleware.ErrConfig, r.Name, u.Limit)
			case defined && l.Limit().Algorithm == spec.Concurrency:
				return fmt.Errorf("%w: rule %q uses the limit %q, which counts requests in flight, "+
					"but forward auth does not see when a request ends: use a limit that has a rate, or the middleware",
					middleware.ErrConfig, r.Name, u.Limit)
			}
		}
	}
	return nil
}
