package pages

import (
	"go/ast"
	"go/parser"
	"go/scanner"
	"go/token"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// TestGoFiles checks that no line of Go is too long, and that each exported name has a comment.
func TestGoFiles(t *testing.T) {
	for _, path := range files(t, ".go") {
		t.Run(strings.ReplaceAll(path, "/", ":"), func(t *testing.T) {
			text, fset := read(t, path), token.NewFileSet()
			file, err := parser.ParseFile(fset, path, text, parser.ParseComments|parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for _, n := range longLines(text) {
				t.Errorf("%s:%d: the line is longer than %d characters", path, n, maxLine)
			}
			if strings.HasSuffix(path, "_test.go") {
				return
			}
			for _, decl := range file.Decls {
				for _, name := range undocumented(decl) {
					if name.IsExported() {
						t.Errorf("%s: %s has no comment", fset.Position(name.Pos()), name)
					}
				}
			}
		})
	}
}

// longLines returns the numbers of the lines of Go source that are too long. It skips text that a line break would
// change: raw strings of several lines, and the output of examples.
func longLines(source string) (numbers []int) {
	file := token.NewFileSet().AddFile("", -1, len(source))
	var s scanner.Scanner
	s.Init(file, []byte(source), nil, scanner.ScanComments)
	verbatim, inOutput := map[int]bool{}, false
	for pos, tok, text := s.Scan(); tok != token.EOF; pos, tok, text = s.Scan() {
		inOutput = tok == token.COMMENT && (inOutput || strings.HasPrefix(text, "// Output:"))
		if breaks := strings.Count(text, "\n"); inOutput || tok == token.STRING && breaks > 0 {
			for i := range breaks + 1 {
				verbatim[file.Line(pos)+i] = true
			}
		}
	}
	for i, line := range strings.Split(source, "\n") {
		if utf8.RuneCountInString(line) > maxLine && !verbatim[i+1] {
			numbers = append(numbers, i+1)
		}
	}
	return numbers
}

func TestLongLines(t *testing.T) {
	long := strings.Repeat("x", maxLine)
	source := strings.Join([]string{
		long,
		"f(" + long + ")",
		"// " + long,
		"s := `" + long + "`",
		"s = `\n" + long + "`",
		"// Output:\n// " + long,
		"} // " + long,
	}, "\n")
	if got, want := longLines(source), []int{2, 3, 4, 9}; !slices.Equal(got, want) {
		t.Errorf("long lines %v, want %v", got, want)
	}
}

// undocumented returns the names that decl declares without a comment. The comment of a group counts for its members.
func undocumented(decl ast.Decl) (names []*ast.Ident) {
	switch d := decl.(type) {
	case *ast.FuncDecl:
		if d.Doc == nil && (d.Recv == nil || isExportedType(d.Recv.List[0].Type)) {
			names = append(names, d.Name)
		}
	case *ast.GenDecl:
		if d.Doc != nil {
			return nil
		}
		for _, spec := range d.Specs {
			if s, ok := spec.(*ast.TypeSpec); ok && s.Doc == nil && s.Comment == nil {
				names = append(names, s.Name)
			}
			if s, ok := spec.(*ast.ValueSpec); ok && s.Doc == nil && s.Comment == nil {
				names = append(names, s.Names...)
			}
		}
	}
	return names
}

func isExportedType(receiver ast.Expr) bool {
	for node := range ast.Preorder(receiver) {
		if name, ok := node.(*ast.Ident); ok {
			return name.IsExported()
		}
	}
	return false
}
