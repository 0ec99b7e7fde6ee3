package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	envoytype "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// There are few words, so that rules overlap and calls meet. No word has a "_": the peer joins keys and values with it,
// and so takes different entries for the same. A * comes only last, because the pinned peer knows no other wildcard.
var (
	keys       = []string{"user", "path", "plan"}
	ruleValues = []string{"", "", "a", "ab", "b", "a*", "ab*", "*"}
	callValues = []string{"a", "ab", "abc", "b", "c", "", "a*", "a:b/ü", strings.Repeat("ab", 400)}
	// All windows of these units end at a full hour. A descriptor's own limit cannot have the last one.
	units = []string{"hour", "DAY", "month", "year", "week"}
)

// The names of the rules with shadow_mode and quota_mode, so that an answer shows such a rule. A rule with both has
// both names.
const shadow, quota = "shadow", "quota"

// An episode is a random file of rules, and the random calls to its domain.
type episode struct {
	*rand.Rand
	domain string
	file   string
	paths  [][]string        // keys and values that lead to the rules
	shared map[string]bool   // the keys that have a rule with share_threshold
	overAt map[string]uint32 // for each counter, the count that it may have exceeded
	// ownLimits lets descriptors bring their own limit. Then the depth decides the unit, because the peer has one
	// counter for two units whenever their windows begin at the same second. And no rule has shadow_mode, because
	// Jatah counts such a rule apart from own limits.
	ownLimits bool
}

func newEpisode(seed uint64) *episode {
	e := &episode{Rand: rand.New(rand.NewPCG(seed, 0)), domain: fmt.Sprint("seed", seed)}
	e.shared = map[string]bool{}
	e.overAt = map[string]uint32{}
	e.ownLimits = e.oneIn(2)
	e.file = "domain: " + e.domain + "\n" + e.rules("", nil)
	return e
}

func (e *episode) oneIn(n int) bool          { return e.IntN(n) == 0 }
func (e *episode) pick(from []string) string { return from[e.IntN(len(from))] }

// rules returns the YAML of the descriptors below a path.
func (e *episode) rules(indent string, path []string) string {
	depth := len(path) / 2
	text := indent + "descriptors:\n"
	seen := map[[2]string]bool{}
	for range 2 + e.IntN(5-2*depth) {
		key, value := e.pick(keys[:2+e.IntN(2)]), e.pick(ruleValues)
		if seen[[2]string{key, value}] {
			continue
		}
		seen[[2]string{key, value}] = true
		below := append(slices.Clone(path), key, value)
		e.paths = append(e.paths, below)
		text += indent + "- key: " + key + "\n"
		for _, field := range e.fields(key, value, depth) {
			text += indent + "  " + field + "\n"
		}
		if depth < 2 && e.oneIn(3) {
			text += e.rules(indent+"  ", below)
		}
	}
	return text
}

func (e *episode) fields(key, value string, depth int) (fields []string) {
	if value != "" {
		fields = append(fields, fmt.Sprintf("value: %q", value))
	}
	if strings.HasSuffix(value, "*") && e.oneIn(2) {
		fields = append(fields, "share_threshold: true")
		e.shared[key] = true
	}
	if e.oneIn(6) {
		fields = append(fields, e.pick([]string{"detailed_metric", "value_to_metric"})+": true")
	}
	name := e.pick([]string{"", "", "first", "second"})
	if !e.ownLimits && e.oneIn(5) {
		fields = append(fields, "shadow_mode: true")
		name = shadow
	}
	if e.oneIn(4) {
		fields = append(fields, "quota_mode: true")
		if name != shadow {
			name = ""
		}
		name += quota
	}
	if !e.oneIn(6) {
		fields = append(fields, "rate_limit: {"+e.rateLimit(name, depth)+"}")
	}
	return fields
}

func (e *episode) rateLimit(name string, depth int) string {
	unit := e.pick(units)
	if e.ownLimits {
		unit = units[depth]
	}
	text := fmt.Sprintf("unit: %s, requests_per_unit: %d", unit, e.IntN(25))
	if e.oneIn(8) {
		text = "unlimited: true"
	}
	if name != "" {
		text += ", name: " + name
	}
	replaced := e.pick([]string{"first", "second", shadow, quota})
	if replaced != name && e.oneIn(3) {
		text += ", replaces: [{name: " + replaced + "}]"
	}
	return text
}

func (e *episode) request() *rls.RateLimitRequest {
	r := &rls.RateLimitRequest{Domain: e.domain}
	if e.oneIn(3) {
		r.HitsAddend = e.Uint32N(7)
	}
	for range 1 + e.IntN(4) {
		r.Descriptors = append(r.Descriptors, e.descriptor())
	}
	switch e.IntN(60) {
	case 0:
		r.Domain = "unknown"
	case 1:
		r.Domain = ""
	case 2:
		r.Descriptors = nil
	}
	return r
}

// descriptor follows the path of a rule, and leaves it now and then.
func (e *episode) descriptor() *common.RateLimitDescriptor {
	pairs := slices.Clone(e.paths[e.IntN(len(e.paths))])
	if e.oneIn(12) {
		pairs = append(pairs, e.pick(keys), "")
	}
	for i := 1; i < len(pairs); i += 2 {
		isOpen := pairs[i] == "" || strings.HasSuffix(pairs[i], "*")
		if isOpen || e.oneIn(10) {
			pairs[i] = e.pick(callValues[:1+e.IntN(len(callValues))]) // the first values are more frequent
		}
	}
	d := descriptor(pairs...)
	if e.oneIn(5) {
		d.HitsAddend = wrapperspb.UInt64([]uint64{0, 0, 1, 2, 5, 30}[e.IntN(6)])
	}
	if e.ownLimits && e.oneIn(5) {
		unit := envoytype.RateLimitUnit_value[strings.ToUpper(units[len(d.Entries)-1])]
		d.Limit = &common.RateLimitDescriptor_RateLimitOverride{
			RequestsPerUnit: e.Uint32N(25), Unit: envoytype.RateLimitUnit(unit)}
	}
	return d
}
