package config

import (
	"bytes"
	"errors"
	"unicode/utf8"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/token"

	"github.com/jatah-io/jatah/internal/decode"
)

// byteOrderMark is what some editors put before UTF-8. YAML allows it.
const byteOrderMark = "\ufeff"

// parseYAML returns the one document of a file. The node is absent if the file is empty or is not YAML. The node
// reports its mistakes to the loader.
func (l *loader) parseYAML(file Document) decode.Node {
	body := l.parseBody(file)
	if body == nil {
		return decode.Node{}
	}
	c := converter{file: file.Name, anchors: map[string]anchor{}}
	value := c.convert(body)
	if c.problem != nil {
		l.problems = append(l.problems, *c.problem)
		return decode.Node{}
	}
	doc := &decode.Document{
		Problem: func(at decode.Value, path, text string) { l.problem(placeOf(at), path, "%s", text) },
		Place:   func(at decode.Value) string { return placeOf(at).String() },
	}
	return doc.Root(value, "")
}

// parseBody returns the syntax tree of the file's document, or nil.
func (l *loader) parseBody(file Document) (body ast.Node) {
	if i := invalidUTF8(file.Data); i >= 0 {
		before := file.Data[:i]
		line := 1 + bytes.Count(before, []byte("\n"))
		column := i - bytes.LastIndexByte(before, '\n')
		l.problem(place{inFile, file.Name, line, column}, "", "the file is not UTF-8 text: save it as UTF-8")
		return nil
	}
	data := bytes.TrimPrefix(file.Data, []byte(byteOrderMark))
	if line := tooDeep(data); line > 0 {
		l.problem(place{inFile, file.Name, line, 1}, "",
			"more than %d lists and groups are nested: check that this is the right file", maxDepth)
		return nil
	}
	// Package decode finds repeated keys, and names both places.
	parsed, err := parser.ParseBytes(data, 0, parser.AllowDuplicateMapKey())
	if err != nil {
		l.syntaxProblem(file.Name, err)
		return nil
	}
	for _, doc := range parsed.Docs {
		switch {
		case doc.Body == nil:
		case body == nil:
			body = doc.Body
		default:
			l.problem(nodePlace(file.Name, doc.Body), "", "a second document begins here: keep one, without a line ---")
			return body
		}
	}
	return body
}

func (l *loader) syntaxProblem(file string, err error) {
	if syntax, ok := errors.AsType[yaml.Error](err); ok {
		l.problem(tokenPlace(file, syntax.GetToken()), "", "this is not YAML: %s", syntax.GetMessage())
		return
	}
	l.problem(startOf(file), "", "this is not YAML: %v", err)
}

// maxDepth bounds the depth of lists and groups. The parser's time grows with the square of the depth. A few megabytes
// of opening brackets would keep it busy for hours.
const maxDepth = 1000

// tooDeep returns the line that exceeds maxDepth, or 0. It counts all brackets, even in strings and comments. It also
// counts the list and key markers at the start of a line.
func tooDeep(data []byte) int {
	var brackets, number int
	for line := range bytes.Lines(data) {
		number++
		content := bytes.TrimLeft(line, "-? \t")
		indent := line[:len(line)-len(content)]
		markers := bytes.Count(indent, []byte("-")) + bytes.Count(indent, []byte("?"))
		if markers > maxDepth {
			return number
		}
		for _, c := range content {
			switch c {
			case '[', '{':
				brackets++
			case ']', '}':
				brackets = max(0, brackets-1)
			}
			if brackets > maxDepth {
				return number
			}
		}
	}
	return 0
}

// invalidUTF8 returns the offset of the first byte that is not UTF-8, or -1.
func invalidUTF8(data []byte) int {
	for i := 0; i < len(data); {
		r, size := utf8.DecodeRune(data[i:])
		if r == utf8.RuneError && size == 1 {
			return i
		}
		i += size
	}
	return -1
}

// nodePlace returns where a node begins. A mapping without braces begins at its first key.
func nodePlace(file string, n ast.Node) place {
	if mapping, ok := n.(*ast.MappingNode); ok && !mapping.IsFlowStyle && len(mapping.Values) > 0 {
		n = mapping.Values[0].Key
	}
	return tokenPlace(file, n.GetToken())
}

func tokenPlace(file string, t *token.Token) place {
	if t == nil || t.Position == nil {
		return startOf(file)
	}
	return place{inFile, file, max(1, t.Position.Line), max(1, t.Position.Column)}
}
