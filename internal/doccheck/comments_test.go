package doccheck

import (
	"go/ast"
	"go/parser"
	"go/token"
	"strings"
	"testing"
)

// TestComments checks that comments fit into their lines, and that each exported name has one.
func TestComments(t *testing.T) {
	for _, path := range files(t, ".go") {
		t.Run(strings.ReplaceAll(path, "/", ":"), func(t *testing.T) {
			text, fset := read(t, path), token.NewFileSet()
			file, err := parser.ParseFile(fset, path, text, parser.ParseComments|parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			lines := strings.Split(text, "\n")
			for _, group := range file.Comments {
				if strings.HasPrefix(group.Text(), "Output:") {
					continue // an example's output cannot be wrapped
				}
				for n := fset.Position(group.Pos()).Line; n <= fset.Position(group.End()).Line; n++ {
					if tooLong(lines[n-1]) {
						t.Errorf("%s:%d: the comment ends beyond column %d", path, n, maxLine)
					}
				}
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
