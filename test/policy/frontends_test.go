package policy

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The HTTP front ends use only the operations on a Limiter and the named methods of core. So the engine's state and
// the cluster can change without them.
func TestHTTPFrontEndsStopAtTheNode(t *testing.T) {
	mine, _ := listPackages(t)
	for _, p := range mine {
		if name, _ := short(p.ImportPath); !matches("httpapi/... middleware/... internal/frontend/...", name) {
			continue
		}
		for _, path := range p.Imports {
			if imported, _ := short(path); matches("cluster/... core/parts", imported) {
				t.Errorf("%s imports %s: use core instead", p.ImportPath, imported)
			}
		}
		files, _ := filepath.Glob(filepath.Join(p.Dir, "*.go"))
		for _, path := range files {
			if !strings.HasSuffix(path, "_test.go") {
				checkStopsAtTheNode(t, path)
			}
		}
	}
}

// checkStopsAtTheNode reports the calls that return a part of a node, because using their result needs no import.
func checkStopsAtTheNode(t *testing.T, path string) {
	t.Helper()
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for n := range ast.Preorder(file) {
		if name, ok := n.(*ast.Ident); ok && name.Name == "EngineOf" {
			t.Errorf("%s reaches the engine: give core a method instead", positions.Position(name.Pos()))
		}
		call, ok := n.(*ast.CallExpr)
		if !ok || len(call.Args) > 0 { // such as ServeMux.Handle
			continue
		}
		method, ok := call.Fun.(*ast.SelectorExpr)
		if ok && slices.Contains([]string{"Handle", "Parts", "Engine"}, method.Sel.Name) {
			t.Errorf("%s calls %s: give core a method instead", positions.Position(call.Pos()), method.Sel)
		}
	}
}
