// Package doctor finds problems of a configuration, and of the machine where a node is to start.
//
// [Preflight] finds what would make the start fail. [Config] and [Machine] find the risks that remain. The checks of a
// running cluster are in package inspect. What a running node counts is left to the alerts in deploy/.
package doctor

import (
	"errors"
	"fmt"

	"github.com/jatah-io/jatah/internal/web/bodies"
	"github.com/jatah-io/jatah/server/config"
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

// Mistakes returns one finding for each mistake in an error of config.Sources.Config or [Preflight].
func Mistakes(err error) (all []Finding) {
	const advice = "Correct the configuration, and verify it with jatah check."
	var mistakes config.Problems
	if !errors.As(err, &mistakes) {
		return []Finding{Problemf("config", advice, "%v", err)}
	}
	for _, mistake := range mistakes {
		all = append(all, Problemf("config", advice, "%v", mistake))
	}
	return all
}
