package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/jatah-io/jatah/server/internal/plaintext"
	"github.com/jatah-io/jatah/server/internal/yamltree"
)

// The bounds of a file for --put, in bytes. The node's own bound for one limit is lower.
const (
	maxDefinition = 1 << 20
	maxLimitList  = 64 << 20
)

// A definition is a limit as JSON, with the fields that the command needs. The node checks the rest.
type definition struct {
	body                 json.RawMessage
	name, parent, origin string
}

// UnmarshalJSON implements json.Unmarshaler. A field of the wrong type is left empty, for the node to report.
func (d *definition) UnmarshalJSON(body []byte) error {
	var head struct{ Name, Parent, Origin string }
	_ = json.Unmarshal(body, &head)
	*d = definition{body: slices.Clone(body), name: head.Name, parent: head.Parent, origin: head.Origin}
	return nil
}

// readDefinitions reads one limit, or the list that "jatah limits --json" prints.
func readDefinitions(file string) (all []definition, isList bool, err error) {
	body, err := readAsJSON(file)
	if err != nil {
		return nil, false, err
	}
	var top struct {
		Name   string          `json:"name"`
		Limits json.RawMessage `json:"limits"`
	}
	err = json.Unmarshal(body, &top)
	switch {
	case top.Limits != nil:
		all, err = splitList(file, top.Limits)
		return all, true, err
	case len(body) > maxDefinition:
		return nil, false, tooLargeDefinition(file)
	case err != nil || top.Name == "":
		return nil, false, fmt.Errorf("%s has no name: add `name: ` with the name of the limit", file)
	}
	return []definition{{body: body, name: top.Name}}, false, nil
}

// readAsJSON returns JSON unchanged, so that the places in errors are right, and converts YAML.
func readAsJSON(file string) (body []byte, err error) {
	in := os.Stdin
	if file != "-" {
		if in, err = os.Open(file); err != nil {
			return nil, err
		}
		defer in.Close()
	}
	data, err := io.ReadAll(io.LimitReader(plaintext.NewReader(in), maxLimitList+1))
	switch body = bytes.TrimSpace(data); {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", file, err)
	case len(data) > maxLimitList:
		return nil, fmt.Errorf("%s is larger than %d MiB: split the list", file, maxLimitList>>20)
	case json.Valid(body):
		return body, nil
	case len(data) > maxDefinition:
		return nil, tooLargeDefinition(file)
	}
	return definitionAsJSON(file, data)
}

func tooLargeDefinition(file string) error {
	return fmt.Errorf("%s is larger than 1 MiB, and is not the whole output of `jatah limits --json`", file)
}

// definitionAsJSON converts YAML by the rules of a configuration file, so that a limit means the same in both.
func definitionAsJSON(file string, data []byte) (body []byte, err error) {
	tree, problem := yamltree.Parse(file, data)
	switch {
	case tree.Second != nil:
		return nil, fmt.Errorf("%s: a second document begins here: give each limit a file of its own", tree.Second)
	case tree.Root != nil:
		body, problem = yamltree.JSON(*tree.Root)
	}
	if problem != nil {
		return nil, fmt.Errorf("%s: %s", problem.Place, problem.Text)
	}
	return body, nil
}

// splitList reads the field limits of a file. Only the field origin tells a node's list from a configuration, whose
// limits would be defined twice if they were published.
func splitList(file string, list json.RawMessage) (all []definition, err error) {
	err = json.Unmarshal(list, &all)
	hasOrigin := func(d definition) bool { return d.origin != "" }
	if err != nil || len(all) > 0 && !slices.ContainsFunc(all, hasOrigin) {
		return nil, fmt.Errorf("%s is a configuration; give a file with the fields of one limit, "+
			"without `limits:` and the dash, or the output of `jatah limits --json`", file)
	}
	seen := make(map[string]bool, len(all))
	for i, d := range all {
		switch {
		case d.name == "":
			return nil, fmt.Errorf("%s: limits[%d] has no name; nothing was changed", file, i)
		case seen[d.name]:
			return nil, fmt.Errorf("%s has the limit %.80q twice; nothing was changed", file, d.name)
		}
		seen[d.name] = true
	}
	return all, nil
}
