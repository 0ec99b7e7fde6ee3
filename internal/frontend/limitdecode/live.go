package limitdecode

import (
	"errors"
	"time"

	"github.com/jatah-io/jatah/internal/lib/decode"
	"github.com/jatah-io/jatah/internal/lib/keys"
	"github.com/jatah-io/jatah/internal/spec"
)

// liveOverride is an override that is set while the nodes run, as it is written.
type liveOverride struct {
	Limit  string   `yaml:"limit,required,nonempty" want:"the name of a limit"`
	Key    []string `yaml:"key,single,nonempty" want:"texts"`
	Prefix []string `yaml:"prefix,single,nonempty" want:"texts"`
	Plan   string   `yaml:"plan,nonempty" want:"the name of one of the limit's plans"`

	Quota spec.Quota `yaml:",inline"`

	Block bool   `yaml:"block"`
	Until end    `yaml:"until" want:"a time such as 2030-01-31T18:00:00Z"`
	For   span   `yaml:"for" want:"a duration such as 24h, or window"`
	Note  string `yaml:"note" want:"a text"`
	Plain bool   `yaml:"plain"`
}

// span is how long an override lasts: a duration, or until the limit's calendar window ends.
type span struct {
	Duration time.Duration
	Window   bool
}

// UnmarshalText implements [encoding.TextUnmarshaler].
func (s *span) UnmarshalText(text []byte) (err error) {
	*s = span{Window: string(text) == "window"}
	if !s.Window {
		s.Duration, err = decode.ParseDuration(string(text), time.Millisecond)
	}
	return err
}

// end is the time at which an override ends.
type end time.Time

// UnmarshalText implements [encoding.TextUnmarshaler].
func (e *end) UnmarshalText(text []byte) error {
	t, err := time.Parse(time.RFC3339, string(text))
	switch {
	case err != nil:
		return errors.New("needs a date, a time and a zone as in RFC 3339, such as 2030-01-31T18:00:00Z")
	case t.IsZero(): // it would mean no end
		return errors.New("is in the past; give a later time, or none")
	}
	*e = end(t)
	return nil
}

// Check implements [decode.Checker]. The node checks the rest, because it knows the limit.
func (*liveOverride) Check(cur decode.Cursor) {
	if cur.Has("key") && cur.Has("prefix") {
		cur.Field("prefix").ReportName("the override also has a key: keep one of the two")
	}
	if cur.Has("until") && cur.Has("for") {
		cur.Field("for").ReportName("the override also has until: keep one of the two")
	}
}

// Advice implements [decode.Adviser].
func (*liveOverride) Advice(unknown string) string {
	switch unknown {
	case "by", "at", "unused":
		return "the node sets it, so leave it out"
	case "ttl":
		return "give the end with for or until"
	}
	return ""
}

var liveFields = decode.Compile[liveOverride]("an override", nil)

// ReadOverride reads an override for jatah.Node.SetOverride, and the name of its limit. The field for counts from now.
// If it is "window", the caller must set o.Until.
// The results are of no use if it has reported a validation error.
func ReadOverride(root decode.Cursor, now time.Time) (limit string, o spec.Override, forWindow bool) {
	var s liveOverride
	root.Decode(liveFields, &s)
	q := s.Quota
	q.Rates = nilIfEmpty(q.Rates)
	o = spec.Override{
		Plan: s.Plan, Rate: q.Rate, Rates: q.Rates, Burst: q.Burst, Max: q.Max,
		Guaranteed: q.Guaranteed, Block: s.Block, Until: time.Time(s.Until), Note: s.Note, Plain: s.Plain,
	}
	if s.For.Duration > 0 {
		o.Until = now.Add(s.For.Duration)
	}
	switch {
	case len(s.Key) > 0:
		o.Key = keys.Join(s.Key...)
	case root.Field("prefix").Shape == decode.Sequence:
		o.Prefix = keys.Prefix(s.Prefix...)
	case len(s.Prefix) > 0:
		o.Prefix = s.Prefix[0]
	}
	return s.Limit, o, s.For.Window
}
