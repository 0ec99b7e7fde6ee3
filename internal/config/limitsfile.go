package config

import (
	"errors"

	"github.com/goccy/go-yaml/ast"

	"github.com/jatah-io/jatah/internal/node/errs"
)

// readLimits reads a file of limits_dir.
func (l *loader) readLimits(name string, data []byte) {
	before, found := len(l.problems), false
	l.readYAML(name, data, func(w *walker, body ast.Node) { found = w.limitsFile(body) })
	if !found && len(l.problems) == before {
		l.problem(place{inFile, name, 1, 1}, limitsPath,
			"is missing: write a list of limits under `limits:`, `limits: []` for no limits, or remove the file")
	}
}

// limitsFile reads a file of limits_dir, and reports whether it has the field limits. A half-written file may lack that
// field, and must not remove its limits.
func (w *walker) limitsFile(body ast.Node) (found bool) {
	for _, e := range w.entries(body, "") {
		_, empty := e.value.(*ast.NullNode)
		switch {
		case e.key != limitsPath:
			w.problem(e.node, e.key, "does not belong here: a file of limits_dir has only `limits:`; "+
				"move the node's settings to the configuration file")
		case empty:
			found = true
			w.problem(e.node, limitsPath, "is empty: write a list, or `limits: []` for no limits")
		default:
			found = true
			w.limits(e.value)
		}
	}
	return found
}

// Blame turns the errors of [jatah.Node.SetLimits] into [Problems] with the places of the limits. It returns other
// errors unchanged. Call Config first.
func (s *Sources) Blame(err error) error {
	all := []error{err}
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		all = joined.Unwrap()
	}
	var ps Problems
	for _, one := range all {
		var of *errs.LimitError
		if !errors.As(one, &of) {
			return err
		}
		at := s.limitAt[of.Limit]
		ps = append(ps, Problem{Source: at.source, Line: at.line, Column: at.column, Field: limitsPath + "." + of.Limit,
			Text: verdict(of.Err, of.Limit)})
	}
	return ps
}
