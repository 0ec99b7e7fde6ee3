package policy

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// An operator should understand a log line, a finding or a table without knowing the protocol. The test looks at all
// strings with a space, because a single word is the name of a field or a label. Package operation checks the word
// "instance", which is wrong only in a cluster of peers.
func TestTextsForOperatorsUsePlainWords(t *testing.T) {
	scale.SkipIfSmall(t)
	jargon := regexp.MustCompile(`(?i)\b(escrow|epoch|voter|in the view|membership view)`)
	mine, _ := listPackages(t)
	fset := token.NewFileSet()
	for _, p := range mine {
		name, _ := short(p.ImportPath)
		if matches(outside+" contrib/metrics", name) { // the help of a metric explains its name
			continue
		}
		paths, _ := filepath.Glob(filepath.Join(name, "*.go"))
		for _, path := range paths {
			if strings.HasSuffix(path, "_test.go") || filepath.Base(path) == "invariants.go" {
				continue
			}
			file, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			ast.Inspect(file, func(node ast.Node) bool {
				switch n := node.(type) {
				case *ast.Field: // its tag is no text
					return false
				case *ast.CallExpr:
					method, ok := n.Fun.(*ast.SelectorExpr)
					return !ok || method.Sel.Name != "Debug"
				case *ast.BasicLit:
					if word := jargon.FindString(n.Value); word != "" && strings.Contains(n.Value, " ") {
						t.Errorf("%s: an operator would read %q", fset.Position(n.Pos()), word)
					}
				}
				return true
			})
		}
	}
}
