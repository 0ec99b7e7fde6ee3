package limitdecode

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/cidr"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/lib/decode"
	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/internal/lib/userinput"
	"github.com/jatah-io/jatah/internal/spec"
)

// Check implements [decode.Checker].
func (s *Spec) Check(cur decode.Cursor) {
	overridesValid := s.checkOverrides(cur)
	if !cur.Valid() || !overridesValid {
		return
	}
	if !hasRate(cur) && s.Algorithm != spec.Concurrency {
		cur.Report(noRate)
		return
	}
	if _, err := s.Limit().Accept(); err != nil {
		s.locateError(cur, err)
	}
}

const noRate = "has no rate: add `rate: ` with a rate such as 100/min"

func hasRate(cur decode.Cursor) bool { return cur.Has("rate") || len(cur.Field("rates").Items) > 0 }

// countFields returns the number of written fields. An empty list of rates is the same as none.
func countFields(cur decode.Cursor) int {
	if rates := cur.Field("rates"); rates.Given() && len(rates.Items) == 0 {
		return len(cur.Members) - 1
	}
	return len(cur.Members)
}

// planRules and overrideRules check a plan and an override as they are written.
type (
	planRules     struct{}
	overrideRules struct{ planRules }
)

// Check implements [decode.Checker].
func (planRules) Check(cur decode.Cursor) {
	if cur.Valid() && countFields(cur) == 0 {
		cur.ReportName(noRate + ", or `max: ` for algorithm concurrency")
	}
}

// Check implements [decode.Checker].
func (overrideRules) Check(cur decode.Cursor) {
	hasQuota := hasRate(cur) || cur.Has("burst") || cur.Has("max") || cur.Has("guaranteed")
	switch {
	case !cur.Valid():
	case !cur.Has("key") && !cur.Has("prefix"):
		cur.Report("has neither key nor prefix: add one of them, as in {key: vip, plan: pro}")
	case cur.Has("key") && cur.Has("prefix"):
		cur.Field("prefix").ReportName("the override also has a key: keep one of the two, or write two overrides")
	case cur.Has("plan") && hasQuota:
		cur.Field("plan").ReportName("the override also has its own quota: keep the plan, or the quota")
	case cur.Field("rates").Given() && countFields(cur) == 1: // only the key or the prefix is left
		cur.Report(noRate)
	}
}

// Advice implements [decode.Adviser].
func (planRules) Advice(name string) string {
	if specFields.Field(name) == nil {
		return ""
	}
	return "it belongs under the limit itself"
}

// checkOverrides reports overrides that name an unknown plan, and two overrides for the same keys.
func (s *Spec) checkOverrides(cur decode.Cursor) (ok bool) {
	type target struct{ key, prefix string }
	first := map[target]decode.Cursor{}
	plans := planNames(cur)
	overrides := cur.Field("overrides")
	ok = true
	for i, o := range s.Overrides {
		item := overrides.Item(i)
		if !item.Valid() {
			continue
		}
		keys := item.Field("key")
		if !keys.Given() {
			keys = item.Field("prefix")
		}
		earlier, duplicate := first[target{cidr.Canonical(o.Key), o.Prefix}]
		_, planExists := slices.BinarySearch(plans, o.Plan)
		switch {
		case o.Plan != "" && !planExists:
			item.Field("plan").Report("%s", noPlan(o.Plan, plans))
			ok = false
		case duplicate:
			keys.ReportName("%q is overridden twice, here and at %s: keep one",
				userinput.Shorten(keys.Text), earlier.Place())
			ok = false
		default:
			first[target{cidr.Canonical(o.Key), o.Prefix}] = keys
		}
	}
	return ok
}

// planNames returns the sorted names of all written plans, even of invalid ones.
func planNames(limit decode.Cursor) []string {
	names := convert.All(limit.Field("plans").Members, func(m decode.Member) string { return m.Name.Text })
	slices.Sort(names)
	return slices.Compact(names)
}

func noPlan(name string, known []string) string {
	text := fmt.Sprintf("there is no plan %q", userinput.Shorten(name))
	if len(known) == 0 {
		return text + ": define it under plans, or write the quota here"
	}
	if near := userinput.Nearest(name, known); near != "" {
		return fmt.Sprintf("%s: did you mean %q?", text, near)
	}
	return text + "; choose from " + strings.Join(known, ", ")
}

// locateError reports the error of an invalid limit as near to its cause as possible. Validate does not name a field.
// So it validates smaller limits to find the cause.
func (s *Spec) locateError(cur decode.Cursor, err error) {
	bare := *s
	bare.Costs = nil
	bare.Plans = nil
	bare.Overrides = nil
	if bareErr := bare.Limit().Validate(); bareErr != nil {
		err = bareErr
		if field := bare.conflictingField(cur); field.Given() {
			field.ReportName("%s", errtext.Message(err))
			return
		}
	} else if s.locateQuotaErrors(cur, bare.Limit()) || s.locateCostErrors(cur) {
		return
	}
	if list, _, inList := strings.Cut(cur.Path, "["); inList { // the name says more than the index
		cur.Path = decode.Under(list, s.Name)
	}
	cur.Report("%s", errtext.Message(err))
}

// conflictingField returns the last written field without which the limit would be valid, or an absent node.
func (s *Spec) conflictingField(cur decode.Cursor) decode.Cursor {
	for i := range slices.Backward(cur.Members) {
		member := cur.Member(i)
		if member.Name() == "algorithm" { // the user has chosen it, and the other fields must suit it
			continue
		}
		without := *s
		reflect.ValueOf(&without).Elem().FieldByIndex(specFields.Field(member.Name()).Go.Index).SetZero()
		if without.Limit().Validate() == nil {
			return member
		}
	}
	return decode.Cursor{}
}

// locateQuotaErrors reports each plan or override that does not suit the bare limit, which has no plans and overrides.
func (s *Spec) locateQuotaErrors(cur decode.Cursor, bare spec.Spec) (found bool) {
	try := func(at decode.Cursor, candidate spec.Spec) {
		if err := candidate.Validate(); err != nil {
			at.ReportName("%s", errtext.Message(err))
			found = true
		}
	}
	whole := s.Limit()
	plans := cur.Field("plans")
	for i := range plans.Members {
		plan := plans.Member(i)
		candidate := bare
		candidate.Plans = map[string]spec.Quota{plan.Name(): whole.Plans[plan.Name()]}
		try(plan, candidate)
	}
	overrides := cur.Field("overrides")
	for i, o := range whole.Overrides {
		if o.Plan == "" {
			candidate := bare
			candidate.Overrides = []spec.Override{o}
			try(overrides.Item(i), candidate)
		}
	}
	return found
}

// locateCostErrors reports each cost that has a bad route, or that can never pass.
func (s *Spec) locateCostErrors(cur decode.Cursor) (found bool) {
	candidate := s.Limit()
	candidate.Costs = nil
	if candidate.Validate() != nil {
		return false
	}
	costs := cur.Field("costs")
	for i := range costs.Members {
		cost := costs.Member(i)
		candidate.Costs = map[string]int64{cost.Name(): s.Costs[cost.Name()]}
		if err := candidate.Validate(); err != nil {
			cost.Report("%s", errtext.Message(err))
			found = true
		}
	}
	return found
}
