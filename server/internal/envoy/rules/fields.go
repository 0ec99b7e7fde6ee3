package rules

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/decode"
	"github.com/jatah-io/jatah/server/internal/yamltree"
)

// The fields of each group.
var (
	fileFields       = []string{"domain", "descriptors"}
	descriptorFields = slices.Concat(standardFields, []string{"hashed"})
	standardFields   = []string{ // of a descriptor in envoyproxy/ratelimit
		"key", "value", "rate_limit", "descriptors", "shadow_mode", "quota_mode", "share_threshold",
		"metadata", "detailed_metric", "value_to_metric",
	}
	rateLimitFields = []string{"unit", "requests_per_unit", "unlimited", "name", "replaces", "limit", "plan"}
	replacesFields  = []string{"name"}

	// tolerated are the fields that envoyproxy/ratelimit accepts in any group, and ignores in the wrong one.
	tolerated = slices.Concat(fileFields, standardFields,
		[]string{"unit", "requests_per_unit", "unlimited", "name", "replaces"})
)

// group reads fields as envoyproxy/ratelimit does, which follows YAML 1.1. Its methods report a field of the wrong
// type to the parser, and then return the zero value.
type group struct {
	parser *parser
	fields map[string]decode.Value // without those that are null
}

// group checks the names of the fields. what names v in messages.
func (p *parser) group(v decode.Value, what string, known []string) (g group, ok bool) {
	if v.Shape != decode.Group {
		p.fail(v, "%s is %s: write a group of fields, such as %s", what, v.Describe(), known[0])
		return group{}, false
	}
	g = group{p, make(map[string]decode.Value, len(v.Members))}
	for _, member := range v.Members {
		name := member.Name.Text
		if _, repeated := g.fields[name]; repeated {
			p.warn(yamltree.PlaceOf(member.Name), "%s is given twice, and the last one counts: keep one", name)
			delete(g.fields, name)
		}
		switch {
		case slices.Contains(known, name):
			if member.Value.Shape != decode.Null {
				g.fields[name] = member.Value
			}
		case slices.Contains(tolerated, name):
			p.warn(yamltree.PlaceOf(member.Name), "%s has no effect in %s: check its indentation", name, what)
		default:
			p.fail(member.Name, "%s has no field %q: its fields are %s", what, name, strings.Join(known, ", "))
		}
	}
	return g, true
}

// lacks reports whether a field is missing or empty.
func (g group) lacks(name string) bool {
	v, given := g.fields[name]
	empty := v.Shape == decode.String && v.Text == ""
	return !given || empty
}

// text returns a whole number or a truth value as the file spells it.
func (g group) text(name string) string {
	v, given := g.fields[name]
	switch {
	case !given:
	case v.Shape == decode.String, v.Shape == decode.Whole, v.Shape == decode.Bool:
		return v.Text
	default:
		g.parser.fail(v, "%s is %s: write a quoted string", name, v.Describe())
	}
	return ""
}

func (g group) flag(name string) bool {
	v, given := g.fields[name]
	if !given {
		return false
	}
	switch strings.ToLower(v.Text) {
	case "true", "yes", "y", "on":
		return true
	case "false", "no", "n", "off":
		return false
	}
	g.parser.fail(v, "%s is %s: write true or false", name, v.Describe())
	return false
}

// count also reads 1_000, 0x10, and 010 as an octal number.
func (g group) count(name string) uint32 {
	v, given := g.fields[name]
	if !given {
		return 0
	}
	n, err := strconv.ParseInt(strings.ReplaceAll(v.Text, "_", ""), 0, 64)
	inRange := err == nil && n >= 0 && n <= math.MaxUint32
	if v.Shape != decode.Whole || !inRange {
		g.parser.fail(v, "%s is %s: write a whole number from 0 to 4294967295", name, v.Describe())
		return 0
	}
	return uint32(n)
}

func (g group) list(name string) []decode.Value {
	v, given := g.fields[name]
	if given && v.Shape != decode.Sequence {
		g.parser.fail(v, "%s is %s: write a list, with a - before each item", name, v.Describe())
	}
	return v.Items
}
