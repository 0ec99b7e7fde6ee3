// Scaled prints the arguments of "go test" that select the tests which depend on JATAH_TEST_SCALE. The other tests do
// the same at each scale, so CI runs them only once.
//
//	go test $(go run ./test/kit/scale/scaled $(go list -f '{{.Dir}}' ./...))
//
// A declaration depends on the scale if it uses package scale, or mentions the name of a declaration that depends on
// it. Scopes and types are ignored, so two things of one name can add a test, but cannot hide one.
package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"log"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// theScale stands for the scale among the names that a declaration mentions. No identifier is spelled like it.
const theScale = "the scale"

var (
	// sameAtEachScale lists the exceptions in package scale, so that a new function counts until it is added here.
	sameAtEachScale = []string{"FirstSeed", "Race", "SkipIfShort", "SkipUnderRace"}
	// beforeEachTest are the declarations that run although no test mentions them.
	beforeEachTest = []string{"TestMain", "init"}
	testName       = regexp.MustCompile(`^(Test|Fuzz|Example)`)

	errUntraceable = errors.New("use the scale only in test files, and do not rename its import")
)

func main() {
	var tests, dirs []string
	for _, dir := range os.Args[1:] {
		found, err := scaledTests(dir)
		if err != nil {
			log.Fatal(err)
		}
		if len(found) > 0 {
			tests, dirs = append(tests, found...), append(dirs, dir)
		}
	}
	if len(tests) == 0 {
		log.Fatal("no test in the given directories depends on the scale")
	}
	fmt.Printf("-run=^(%s)$\n%s\n", strings.Join(tests, "|"), strings.Join(dirs, "\n"))
}

// scaledTests returns the sorted names of the tests in a directory that depend on the scale.
func scaledTests(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	users := graph{}
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) != ".go" {
			continue
		}
		if err := users.addFile(filepath.Join(dir, entry.Name())); err != nil {
			return nil, err
		}
	}
	scaled := map[string]bool{}
	users.mark(theScale, scaled)
	maps.DeleteFunc(scaled, func(name string, _ bool) bool { return !testName.MatchString(name) })
	return slices.Sorted(maps.Keys(scaled)), nil
}

// A graph maps a name to the top-level declarations that depend on it.
type graph map[string][]string

// mark adds a name to a set, with all that depends on it.
func (g graph) mark(name string, set map[string]bool) {
	if set[name] {
		return
	}
	set[name] = true
	for _, user := range g[name] {
		g.mark(user, set)
	}
}

// addFile adds the declarations of a file. Only test files may use the scale, because a graph covers only one
// directory, and the tests of another could call the other files.
func (g graph) addFile(path string) error {
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	usedOutsideTests := !strings.HasSuffix(path, "_test.go") && slices.Contains(mentions(file), theScale)
	if usedOutsideTests || slices.ContainsFunc(file.Imports, renamesScale) {
		return fmt.Errorf("%s: %w", path, errUntraceable)
	}
	for _, decl := range file.Decls {
		declared, needed := declares(decl), mentions(decl)
		if slices.ContainsFunc(declared, testName.MatchString) {
			needed = append(needed, beforeEachTest...)
		}
		for _, name := range needed {
			g[name] = append(g[name], declared...)
		}
	}
	return nil
}

func renamesScale(spec *ast.ImportSpec) bool {
	return spec.Name != nil && strings.HasSuffix(spec.Path.Value, `/test/kit/scale"`)
}

// declares returns the names by which a declaration can be reached. A method is reached by its type, because a call
// through an interface does not have to name it here.
func declares(decl ast.Decl) (names []string) {
	switch decl := decl.(type) {
	case *ast.FuncDecl:
		if decl.Recv != nil {
			return mentions(decl.Recv.List[0].Type)
		}
		return []string{decl.Name.Name}
	case *ast.GenDecl:
		for _, spec := range decl.Specs {
			switch spec := spec.(type) {
			case *ast.TypeSpec:
				names = append(names, spec.Name.Name)
			case *ast.ValueSpec:
				for _, name := range spec.Names {
					names = append(names, name.Name)
				}
			}
		}
	}
	return names
}

// mentions returns the identifiers in a node, and theScale if the node uses it.
func mentions(root ast.Node) (names []string) {
	for node := range ast.Preorder(root) {
		switch node := node.(type) {
		case *ast.Ident:
			names = append(names, node.Name)
		case *ast.SelectorExpr:
			qualifier, ok := node.X.(*ast.Ident)
			if ok && qualifier.Name == "scale" && !slices.Contains(sameAtEachScale, node.Sel.Name) {
				names = append(names, theScale)
			}
		}
	}
	return names
}
