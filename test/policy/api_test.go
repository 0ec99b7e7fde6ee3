package policy

import (
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// exempt are the packages for which docs/reference/compatibility.md promises nothing.
const exempt = "hybrid hybrid/kv ring bucket cluster"

func isInternal(pkg string) bool { return slices.Contains(strings.Split(pkg, "/"), "internal") }

func isStable(pkg string) bool { return !isInternal(pkg) && !matches(exempt, pkg) }

// These modules have their own versions, so they must build with any later version of this one.
func TestContribModulesImportOnlyStablePackages(t *testing.T) {
	for _, dir := range []string{"contrib/grpc", "contrib/otel"} {
		p, err := build.ImportDir(dir, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, imp := range p.Imports {
			if name, ours := short(imp); ours && !isStable(name) {
				t.Errorf("%s imports %s, want only packages with a compatibility promise", dir, name)
			}
		}
	}
}

func TestUsersCanNameTheTypesOfStableFunctions(t *testing.T) {
	dirs := []string{"contrib/grpc", "contrib/otel"}
	mine, _ := listPackages(t)
	for _, p := range mine {
		if name, _ := short(p.ImportPath); isStable(name) {
			dirs = append(dirs, name)
		}
	}
	for _, dir := range dirs {
		p, _ := build.ImportDir(dir, 0) // build tags may exclude all files
		for _, name := range p.GoFiles {
			file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(dir, name), nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			for _, decl := range file.Decls {
				f, ok := decl.(*ast.FuncDecl)
				if !ok || !f.Name.IsExported() || f.Recv != nil && hiddenTypes(f.Recv, nil) != nil {
					continue
				}
				if got := hiddenTypes(f.Type, p.Imports); got != nil {
					t.Errorf("%s/%s: %s uses %v, want only types that users can name", dir, name, f.Name, got)
				}
			}
		}
	}
}

// hiddenTypes lists the types in a signature that are unexported, or belong to an internal package.
func hiddenTypes(signature ast.Node, imports []string) (hidden []string) {
	ast.Inspect(signature, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Field: // skip its names
			hidden = append(hidden, hiddenTypes(n.Type, imports)...)
		case *ast.SelectorExpr:
			pkg := types.ExprString(n.X)
			if slices.ContainsFunc(imports, func(imp string) bool { return isInternal(imp) && path.Base(imp) == pkg }) {
				hidden = append(hidden, types.ExprString(n))
			}
		case *ast.Ident:
			if !n.IsExported() && types.Universe.Lookup(n.Name) == nil {
				hidden = append(hidden, n.Name)
			}
		default:
			return true
		}
		return false
	})
	return hidden
}
