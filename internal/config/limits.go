package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/definition"
	"github.com/jatah-io/jatah/internal/words"
)

// addLimit defines a limit whose fields are already set. It replaces one of
// the same name from a lower layer and refuses a second one in the same layer.
func (l *loader) addLimit(at place, limit jatah.Limit) {
	path := limitsPath + "." + limit.Name
	if err := limit.Validate(); err != nil {
		l.problem(at, path, "%s", verdict(err, limit.Name))
		return
	}
	first, known := l.limitAt[limit.Name]
	if known && first.layer == at.layer {
		l.problem(at, path, "the limit %q is defined twice, here and at %s: rename one or remove it", limit.Name, first)
		return
	}
	l.limitAt[limit.Name] = at
	same := func(other jatah.Limit) bool { return other.Name == limit.Name }
	if i := slices.IndexFunc(l.cfg.Limits, same); i >= 0 {
		l.cfg.Limits[i] = limit
		return
	}
	l.cfg.Limits = append(l.cfg.Limits, limit)
}

// setCompactLimits reads the form of variables and flags:
// "api=100/min,burst=20;login=5/min,mode=strict;sms=2/min+20/d;jobs=algorithm=concurrency,max=10".
func (l *loader) setCompactLimits(at place, value string) {
	for _, one := range words.List(value, ";") {
		before := len(l.problems)
		if limit := l.compactLimit(at, one); len(l.problems) == before {
			l.addLimit(at, limit)
		}
	}
}

func (l *loader) compactLimit(at place, s string) jatah.Limit {
	var limit jatah.Limit
	name, rest, ok := strings.Cut(s, "=")
	name = strings.TrimSpace(name)
	if !ok || name == "" || strings.Trim(rest, ", ") == "" {
		l.problem(at, limitsPath, "%q is not a limit: write NAME=RATE, such as api=100/min or api=100/min,burst=20", s)
		return limit
	}
	l.setLimit(at, &limit, definition.FieldOf("name"), name)
	problem := func(field, text string) {
		l.problem(at, strings.TrimSuffix(limitsPath+"."+name+"."+field, "."), "%s", text)
	}
	for _, o := range words.Options(rest, definition.FieldNames(), problem) {
		l.setLimit(at, &limit, definition.FieldOf(o.Name), o.Value)
	}
	return limit
}

func (l *loader) setLimit(at place, limit *jatah.Limit, f *definition.Field, value string) {
	if err := inText(limit, f, value); err != nil {
		path := limitsPath + "." + f.Name
		if limit.Name != "" && f.Name != "name" {
			path = limitsPath + "." + limit.Name + "." + f.Name
		}
		l.problem(at, path, "%s", plain(err))
	}
}

// inText sets a field from a variable or flag. costs is the only table that can be written there.
func inText(limit *jatah.Limit, f *definition.Field, value string) (err error) {
	switch {
	case f.Set != nil:
		return f.Set(limit, value)
	case f.Name == definition.Costs:
		limit.Costs, err = words.Costs(value)
		return err
	}
	example := map[string]string{
		definition.Plans:     "plans: {pro: {rate: 10/s, burst: 50}}",
		definition.Overrides: "overrides: [{key: vip, plan: pro}]",
	}[f.Name]
	return fmt.Errorf("cannot be written here: define the limit in a file, with %s, and give it with --config", example)
}
