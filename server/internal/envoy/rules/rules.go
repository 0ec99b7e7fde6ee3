// Package rules reads the files of envoyproxy/ratelimit, and finds the Jatah limit and key for a descriptor.
//
// A file has a domain and a tree of descriptors. A descriptor with a rate_limit is a rule. The rules with the same
// domain, path of keys and unit share one fixed-window limit, such as "envoy:shop:user.path:minute". Rules in
// shadow_mode have a limit of their own, in dry run, whose name ends in ":shadow". The values of a descriptor are
// the key in that limit. So no value is ever part of a limit's name.
//
// Each domain also has a limit for each unit, such as "envoy:shop:minute". It counts descriptors that bring their
// own rate and fit no other limit. Its keys have both the keys and the values of the descriptor.
package rules

import (
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/model"
)

// File is a file of rules. Name appears in messages.
type File struct {
	Name string
	Data []byte
}

// MaxEntries is how many entries a descriptor may have, and so how deep the descriptors of a file may be nested.
const MaxEntries = 32

// Entry is one key and value of a descriptor.
type Entry struct{ Key, Value string }

// Unit is the length of a window. The numbers are those of Envoy's protocol. Zero is no unit. Check a unit that comes
// from a call with Valid before any other use.
type Unit int32

// The units. Windows count from the Unix epoch, not by the calendar.
const (
	Second Unit = iota + 1
	Minute
	Hour
	Day
	Month // 30 days
	Year  // 365 days
	Week
)

const day = 24 * time.Hour

var (
	unitNames   = [...]string{"", "second", "minute", "hour", "day", "month", "year", "week"}
	unitLengths = [...]time.Duration{0, time.Second, time.Minute, time.Hour, day, 30 * day, 365 * day, 7 * day}
)

// Valid reports whether u is one of the units.
func (u Unit) Valid() bool { return u >= Second && u <= Week }

// String returns a name such as "minute".
func (u Unit) String() string { return unitNames[u] }

// Duration returns the length of a window.
func (u Unit) Duration() time.Duration { return unitLengths[u] }

// parseUnit ignores the case. It returns 0 for an unknown name.
func parseUnit(name string) Unit {
	return Unit(max(0, slices.Index(unitNames[:], strings.ToLower(name))))
}

// Rate is Count requests in each window of one Unit.
type Rate struct {
	Count uint32
	Unit  Unit
}

// Jatah returns the rate for a limit or for [jatah.Limiter.With]. It is at most [model.MaxPerSecond].
func (r Rate) Jatah() jatah.Rate {
	count := int64(r.Count)
	if r.Unit == Second {
		count = min(count, model.MaxPerSecond)
	}
	return jatah.Per(count, r.Unit.Duration())
}

// Kind says how a descriptor is limited.
type Kind int

// The kinds of a Match.
const (
	None      Kind = iota // no rule applies
	Unlimited             // the rule says unlimited: true
	Window                // Count for each Unit, as a quota of Limit
	Named                 // the rule names a Limit of the node, and perhaps a Plan
	BadUnit               // the descriptor's own rate has no valid unit
)

// Match says how one descriptor is limited. The caller must not change Replaces.
type Match struct {
	Kind     Kind
	Limit    string   // the name of the Jatah limit
	Plan     string   // only for Named; "": the limit's default quota
	Key      string   // the key in that limit; always valid for Window and Named
	Count    uint32   // only for Window; it may differ from the rate that the limit is defined with
	Unit     Unit     // only for Window
	Name     string   // the rule's name, for Replaces
	Replaces []string // the names of rules that do not apply to a call if this one does
	Shadow   bool     // shadow_mode: the answer is OK even over the limit, whether or not Limit is in dry run
	Quota    bool     // quota_mode: the call is denied only if all such descriptors are over their limit
}

// Rate returns the rate of a Window, for [jatah.Limiter.With].
func (m *Match) Rate() jatah.Rate { return Rate{m.Count, m.Unit}.Jatah() }

// RateLimit is a descriptor of a file that has a rate_limit.
type RateLimit struct {
	Match           // without a Key
	Place   Place   // of the rate_limit
	Domain  string  // of the file
	Entries []Entry // from the top of the tree; a Value may be empty, or contain *

	sharesLimit bool // a rule for other keys names the same limit
}

// Set has the rules of some files. It never changes, and is safe for concurrent use. A nil Set has no rules.
type Set struct {
	domains  map[string]*domain
	rules    []*RateLimit
	limits   []jatah.Limit
	warnings []Problem
}

// Limits returns the limits that a node must define for these rules.
func (s *Set) Limits() []jatah.Limit {
	if s == nil {
		return nil
	}
	return slices.Clone(s.limits)
}

// Rules returns all rules, in the order of the files. Those of Kind Named need a limit that the node defines itself.
func (s *Set) Rules() []RateLimit {
	if s == nil {
		return nil
	}
	return convert.All(s.rules, func(r *RateLimit) RateLimit { return *r })
}

// Warnings lists the parts of the files that are allowed but have no effect.
func (s *Set) Warnings() []Problem { return slices.Clone(s.warnings) }
