package limitspec

import (
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/decode"
)

// Spec is a limit that checks itself when it is read.
type Spec spec.Spec

// Formats returns the formats that the tags of Spec name.
func Formats() map[string]decode.Format {
	return map[string]decode.Format{
		"name":      {Want: "the name of a limit, such as api", Check: checkName},
		"algorithm": {Want: "the name of an algorithm, such as token_bucket", Check: spec.CheckAlgorithm},
		"calendar":  {Check: checkCalendar},
		"timezone":  {Want: "the name of a time zone, such as Europe/Berlin", Check: checkTimezone},
		"costs":     {Want: `routes with their costs, such as {"/export": 100, "/search/*": 5}`},
		"overrides": {Want: "a list of overrides, such as [{key: vip, plan: pro}]", Rules: overrideRules{}},
		"plans":     {Want: "plans by name, such as {pro: {rate: 10/s, burst: 50}}", Rules: planRules{}},
	}
}

var specFields = decode.Compile[Spec]("a limit", Formats())

// FieldNames lists all fields of a limit.
func FieldNames() []string { return specFields.Names() }

// Limit converts the spec.
func (s *Spec) Limit() spec.Spec {
	if len(s.Overrides) == 0 { // a reload must not take [] for a change
		s.Overrides = nil
	}
	return spec.Spec(*s)
}

// Reader reads a document that is one limit. Its fields are those of [decode.Document].
type Reader struct {
	Problem func(at decode.Value, path, text string)
	Place   func(decode.Value) string
}

// Limit reads the limit. ok is false if it has reported a validation error.
func (r Reader) Limit(v decode.Value, path string) (limit spec.Spec, ok bool) {
	var s Spec
	doc := decode.Document{Problem: r.Problem, Place: r.Place}
	ok = doc.Root(v, path).Decode(specFields, &s)
	return s.Limit(), ok
}
