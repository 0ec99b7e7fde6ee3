// Package doctor checks a configuration before a node starts with it.
//
// [Preflight] finds what would make the start fail on this host. [Config] and [Startup] report the remaining risks.
// Package inspect diagnoses a running cluster. Neither gives advice on tuning the host.
package doctor

import (
	"errors"
	"fmt"

	"github.com/jatah-io/jatah/httpapi/bodies"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/server/internal/config"
)

// The levels of a [Finding].
const (
	Problem = "problem" // should be fixed
	Note    = "note"    // may be intended
)

// Finding is the result of one check, in the format of the HTTP API.
type Finding = bodies.Finding

// Problemf returns a finding of the level [Problem]. The format describes what is wrong.
func Problemf(check, advice, format string, args ...any) Finding {
	text := fmt.Sprintf(format, args...)
	return Finding{Check: check, Level: Problem, Nodes: []string{}, Problem: text, Advice: advice}
}

// Notef is like [Problemf], with the level [Note].
func Notef(check, advice, format string, args ...any) Finding {
	f := Problemf(check, advice, format, args...)
	f.Level = Note
	return f
}

// Invalid returns one finding for each validation error from config.Sources.Config or [Preflight].
func Invalid(err error) []Finding {
	const advice = "Correct the configuration, and verify it with jatah check."
	problems, ok := errors.AsType[config.Problems](err)
	if !ok {
		return []Finding{Problemf("config", advice, "%v", err)}
	}
	return convert.All(problems, func(p config.Problem) Finding { return Problemf("config", advice, "%v", p) })
}
