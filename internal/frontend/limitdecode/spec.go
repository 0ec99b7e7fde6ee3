package limitdecode

import (
	"github.com/jatah-io/jatah/internal/lib/decode"
	"github.com/jatah-io/jatah/internal/spec"
)

// Spec is a limit that checks itself when it is read.
type Spec spec.Spec

// Formats returns the formats that the tags of Spec name.
func Formats() map[string]decode.Format {
	return map[string]decode.Format{
		"name":      {Want: "the name of a limit, such as api", Check: checkName},
		"algorithm": {Want: "the name of an algorithm, such as token_bucket", Check: spec.CheckAlgorithm},
		"period":    {Check: checkCalendar},
		"timezone":  {Want: "the name of a time zone, such as Europe/Berlin", Check: checkTimezone},
		"costs":     {Want: `routes with their costs, such as {"/export": 100, "/search/*": 5}`},
		"overrides": {Want: "a list of overrides, such as [{key: vip, plan: pro}]", Rules: overrideRules{}},
		"plans":     {Want: "plans by name, such as {pro: {rate: 10/s, burst: 50}}", Rules: planRules{}},
	}
}

var specFields = decode.Compile[Spec]("a limit", Formats())

// Limit converts the spec.
func (s *Spec) Limit() spec.Spec {
	s.Rates, s.Overrides = nilIfEmpty(s.Rates), nilIfEmpty(s.Overrides)
	for i, o := range s.Overrides {
		s.Overrides[i].Rates = nilIfEmpty(o.Rates)
	}
	for name, plan := range s.Plans {
		plan.Rates = nilIfEmpty(plan.Rates)
		s.Plans[name] = plan
	}
	return spec.Spec(*s).WithAverageBursts()
}

// nilIfEmpty keeps an empty list from being stored, or from counting as a change in a reload.
func nilIfEmpty[T any](list []T) []T {
	if len(list) == 0 {
		return nil
	}
	return list
}

// ReadLimit reads a value that is one limit. ok is false if it has reported a validation error.
func ReadLimit(cur decode.Cursor) (limit spec.Spec, ok bool) {
	var s Spec
	ok = cur.Decode(specFields, &s)
	return s.Limit(), ok
}
