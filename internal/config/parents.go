package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/node/errs"
)

// checkParents reports each parent that a node would refuse, at the place of its child.
func (l *loader) checkParents() {
	var refused interface{ Unwrap() []error }
	if !errors.As(jatah.CheckLimits(l.cfg.Limits...), &refused) {
		return
	}
	for _, err := range refused.Unwrap() {
		bad, _ := errors.AsType[*errs.LimitError](err)
		child := l.cfg.Limits[slices.IndexFunc(l.cfg.Limits, func(x jatah.Limit) bool { return x.Name == bad.Limit })]
		text := verdict(err, child.Name)
		if _, known := l.limitAt[child.Parent]; !known {
			text = fmt.Sprintf("no limit is named %q: %s", shorten(child.Parent), l.suggestParent(child))
		}
		l.problem(l.limitAt[child.Name], limitsPath+"."+child.Name+".parent", "%s", text)
	}
}

func (l *loader) suggestParent(child jatah.Limit) string {
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(l.limitAt)), func(n string) bool { return n == child.Name })
	if len(others) == 0 {
		return "define it too"
	}
	if near := nearest(child.Parent, others); near != "" {
		return fmt.Sprintf("did you mean %q?", near)
	}
	return fmt.Sprintf("there are %s; define it too", strings.Join(others, ", "))
}
