package checker

import (
	"fmt"
	"time"
)

// Silence: once a pause is acknowledged, no later take departs before its end. The exceptions are those of any limit in
// a fault: a fallback may admit, and a node that the owner could not reach may spend its escrow.
const Silence Rule = "silence"

// A Pause is a call that has paused a key, and has succeeded. Its Span is that of the call.
type Pause struct {
	Span
	Until time.Duration // its earliest end, or when a reset or the loss of the key's record may have lifted it
}

// During applies the rule [Silence] to the calls of a history.
func (h *History) During(p Pause) (found []Violation) {
	for _, c := range h.Calls {
		early := c.admitted() && c.Tokens > 0 && c.From > p.To && c.departure().To < p.Until
		byEscrowInFault := !c.FromRecord && h.InFault(Span{p.From, c.To})
		if early && !c.Fallback && !byEscrowInFault {
			problem := fmt.Sprintf("a take departs in a pause from %.3f s to %.3f s", p.To.Seconds(), p.Until.Seconds())
			found = append(found, Violation{Rule: Silence, Call: c, Problem: problem})
		}
	}
	return found
}
