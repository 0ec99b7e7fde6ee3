package config

import (
	"github.com/jatah-io/jatah/internal/lib/decode"
	"github.com/jatah-io/jatah/server/internal/yamltree"
)

// parseYAML returns the one document of a file. The node is absent if the file is empty or is not YAML. The node
// reports its errors to the loader.
func (l *loader) parseYAML(file Document) decode.Node {
	tree, problem := yamltree.Parse(file.Name, file.Data)
	if problem != nil {
		l.problem(filePlace(problem.Place), "", "%s", problem.Text)
	}
	if tree.Second != nil {
		l.problem(filePlace(*tree.Second), "", "a second document begins here: keep one, without a line ---")
	}
	if tree.Root == nil {
		return decode.Node{}
	}
	before := len(l.problems)
	doc := &decode.Document{
		Problem: func(at decode.Value, path, text string) {
			if !l.problems[before:].tooMany() {
				l.problem(placeOf(at), path, "%s", text)
			}
		},
		Place: func(at decode.Value) string { return placeOf(at).String() },
	}
	return doc.Root(*tree.Root, "")
}

// placeOf returns the place of a value of a file.
func placeOf(v decode.Value) place { return filePlace(yamltree.PlaceOf(v)) }

func filePlace(p yamltree.Place) place { return place{inFile, p.File, p.Line, p.Column} }
