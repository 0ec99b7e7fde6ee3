// Package limitheaders holds the rate limit headers of one response, and writes them to HTTP or JSON. The nodes share
// it with the Go client, so it must not link the engine.
package limitheaders

import (
	"net/http"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/web"
)

// Options selects the fields. The zero value selects all but the legacy fields.
type Options struct {
	OmitRateLimit  bool // RateLimit and RateLimit-Policy
	OmitXRateLimit bool // X-RateLimit-Limit, -Remaining, -Reset
	Legacy         bool // with RateLimit-Limit, -Remaining, -Reset; under OmitRateLimit, also the legacy policy
	ResetEpoch     bool // resets are Unix times in seconds, not seconds from now
}

// These are the indexes of Values.
const (
	Length     = iota // Content-Length
	RetryAfter        // Retry-After
	RateLimit         // RateLimit
	Policy            // RateLimit-Policy
	Limit             // X-RateLimit-Limit, RateLimit-Limit
	Remaining         // X-RateLimit-Remaining, RateLimit-Remaining
	Reset             // X-RateLimit-Reset, RateLimit-Reset
	Num
)

// Names holds canonical header names, ready for use as map keys. XNames and LegacyNames hold the rest.
var Names = [Limit]string{
	Length: "Content-Length", RetryAfter: "Retry-After", RateLimit: "Ratelimit", Policy: "Ratelimit-Policy",
}

// XNames and LegacyNames are the names of Limit, Remaining and Reset, which have the same values in both sets.
var (
	XNames      = [Num - Limit]string{"X-Ratelimit-Limit", "X-Ratelimit-Remaining", "X-Ratelimit-Reset"}
	LegacyNames = [Num - Limit]string{"Ratelimit-Limit", "Ratelimit-Remaining", "Ratelimit-Reset"}
)

// Values holds the header values of one response. Empty values are not sent.
type Values [Num]string

// Put sets the fields and replaces existing ones. The header map shares the values, so do not change them in place.
func (v *Values) Put(head http.Header, o Options) {
	for i, name := range &Names {
		if v[i] != "" {
			head[name] = v[i : i+1 : i+1]
		}
	}
	if !o.OmitXRateLimit {
		v.put(head, &XNames)
	}
	if o.Legacy {
		v.put(head, &LegacyNames)
	}
}

func (v *Values) put(head http.Header, names *[Num - Limit]string) {
	for i, name := range names {
		if at := Limit + i; v[at] != "" {
			head[name] = v[at : at+1 : at+1]
		}
	}
}

// LegacyPolicy returns a list of RateLimit-Policy in its older form, in which "api";q=30;w=10 is 30;w=10. limit is the
// value of RateLimit-Limit, and tightest is the part of the list that belongs to the same limit.
//
// A client finds the window of RateLimit-Limit by its number, so the older form lists each quota once. It also requires
// a window. If the tightest limit has none, the result is empty, because a client would use another limit's window.
func LegacyPolicy(policy, tightest, limit string) string {
	shown := legacyMember(tightest, limit)
	if shown == "" {
		return ""
	}
	list := make([]string, 0, 4) // on the stack for most rules
	for name, member := range members(policy) {
		quota, _, _ := strings.Cut(strings.TrimPrefix(member[len(name):], ";q="), ";")
		chosen := shown
		if quota != limit {
			chosen = legacyMember(policy, quota)
		}
		if chosen != "" && !slices.Contains(list, chosen) {
			list = append(list, chosen)
		}
	}
	return strings.Join(list, ", ")
}

// legacyMember returns the older form of the member that has a quota and the longest window, or "" if there is none.
func legacyMember(policy, quota string) (longest string) {
	for name, member := range members(policy) {
		member = strings.TrimPrefix(member[len(name):], ";q=")
		if strings.HasPrefix(member, quota+";w=") && (longest == "" || param(member, ";w=") > param(longest, ";w=")) {
			longest = member
		}
	}
	return longest
}

// These are the names as their specifications spell them. JSON, unlike HTTP, compares names by case.
var (
	jsonNames       = [...]string{"Retry-After", "RateLimit", "RateLimit-Policy"}
	jsonXNames      = [...]string{"X-RateLimit-Limit", "X-RateLimit-Remaining", "X-RateLimit-Reset"}
	jsonLegacyNames = [...]string{"RateLimit-Limit", "RateLimit-Remaining", "RateLimit-Reset"}
)

// AppendJSON appends the fields that Put would set as a JSON object, without Content-Length.
func (v *Values) AppendJSON(b []byte, o Options) []byte {
	b = appendMembers(append(b, '{'), jsonNames[:], v[RetryAfter:])
	if !o.OmitXRateLimit {
		b = appendMembers(b, jsonXNames[:], v[Limit:])
	}
	if o.Legacy {
		b = appendMembers(b, jsonLegacyNames[:], v[Limit:])
	}
	return append(b, '}')
}

// appendMembers adds the values that are not empty to an open object.
func appendMembers(b []byte, names, values []string) []byte {
	for i, name := range names {
		if values[i] == "" {
			continue
		}
		if b[len(b)-1] != '{' {
			b = append(b, ',')
		}
		b = append(append(append(b, '"'), name...), `":`...)
		b = web.AppendJSONString(b, values[i])
	}
	return b
}

// Received holds the fields that a client has read from the JSON of [Values.AppendJSON]. The zero value has none.
type Received struct {
	Values
	hasX, hasLegacy bool
}

// Set reads one member, and ignores an unknown one.
func (r *Received) Set(name, value string) {
	if i := slices.Index(jsonNames[:], name); i >= 0 {
		r.Values[RetryAfter+i] = value
	} else if i := slices.Index(jsonXNames[:], name); i >= 0 {
		r.Values[Limit+i], r.hasX = value, true
	} else if i := slices.Index(jsonLegacyNames[:], name); i >= 0 {
		r.Values[Limit+i], r.hasLegacy = value, true
	}
}

// Options selects the fields that were received.
func (r *Received) Options() Options { return Options{OmitXRateLimit: !r.hasX, Legacy: r.hasLegacy} }
