package pages

import (
	"errors"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// standard lists the standard packages that a snippet may use without an import.
const standard = `bytes cmp context crypto/tls encoding/base64 encoding/json errors flag fmt io log log/slog math net
	net/http net/http/httptest net/netip net/url os os/signal slices strconv strings sync sync/atomic syscall testing
	testing/synctest time`

// common declares the variables that every snippet of statements may use.
const common = `var (
	ctx context.Context; node *jatah.Node; limiter *jatah.Limiter; key string; err error; t *testing.T
	w http.ResponseWriter; r *http.Request; mux *http.ServeMux; handler http.Handler
)`

var (
	wholeFile    = regexp.MustCompile(`(?m)^package \w+$`)
	declarations = regexp.MustCompile(`(?m)^(func|import) `)
	bareReturn   = regexp.MustCompile(`(?m)\breturn( *//.*)?$`)
	qualifier    = regexp.MustCompile(`\b([a-z]\w*)\.[A-Z]`)
)

// compiler checks the types of snippets against the compiled packages.
type compiler struct {
	fset     *token.FileSet
	importer types.Importer
	paths    map[string]string // import paths by package name
}

// goList returns the lines that go list prints in the repository.
func goList(t *testing.T, args ...string) []string {
	cmd := exec.CommandContext(t.Context(), "go", append([]string{"-C", root, "list", "-buildvcs=false"}, args...)...)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
}

func newCompiler(t *testing.T) compiler {
	c := compiler{fset: token.NewFileSet(), paths: map[string]string{}}
	private := regexp.MustCompile(`/(internal|cmd|examples|test)(/|$)`)
	packages := append(slices.DeleteFunc(goList(t, "./..."), private.MatchString), strings.Fields(standard)...)
	for _, pkg := range packages {
		c.paths[path.Base(pkg)] = pkg
	}
	exports := map[string]string{}
	flags := []string{"-deps", "-export", "-f", "{{.ImportPath}} {{.Export}}"}
	for _, line := range goList(t, append(flags, packages...)...) {
		pkg, file, _ := strings.Cut(line, " ")
		exports[pkg] = file
	}
	c.importer = importer.ForCompiler(c.fset, "gc", func(pkg string) (io.ReadCloser, error) {
		return os.Open(exports[pkg])
	})
	return c
}

func (c compiler) compile(b block) error {
	switch {
	case wholeFile.MatchString(b.text):
		return c.check(b.text, true)
	case declarations.MatchString(b.text):
		return c.check(c.withImports(b.text+b.notes["go"]), false)
	}
	body := fmt.Sprintf("{\n%s\n{\n%s}\npanic(0)\n}", b.notes["go"], b.text)
	err := c.check(c.withImports(common+"\nfunc _() error "+body), false)
	if err != nil && bareReturn.MatchString(b.text) {
		return c.check(c.withImports(common+"\nfunc _() "+body), false)
	}
	return err
}

// withImports makes a file of declarations.
func (c compiler) withImports(code string) string {
	for _, m := range qualifier.FindAllStringSubmatch(code, -1) {
		if pkg, ok := c.paths[m[1]]; ok && !strings.Contains(code, fmt.Sprintf("%q\n", pkg)) {
			code = fmt.Sprintf("import %q\n%s", pkg, code)
		}
	}
	return "package snippet\n" + code
}

// check returns the type errors of a file. Unused names count only if the page shows the whole file.
func (c compiler) check(source string, whole bool) error {
	file, err := parser.ParseFile(c.fset, "", source, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	var problems []error
	config := types.Config{Importer: c.importer, Error: func(err error) {
		if whole || !strings.Contains(err.Error(), "and not used") {
			problems = append(problems, err)
		}
	}}
	_, _ = config.Check("snippet", c.fset, []*ast.File{file}, nil) // the callback has seen all errors
	return errors.Join(problems...)
}

func TestGoSnippetsCompile(t *testing.T) {
	scale.SkipIfSmall(t)
	needProgram(t, "go")
	c := newCompiler(t)
	for _, wrong := range []string{"limiter.Take(key)\n", "jatah.Missing()\n", "package main\nimport \"os\"\n"} {
		if c.compile(block{text: wrong}) == nil {
			t.Errorf("the check accepts %q", wrong)
		}
	}
	eachBlock(t, "go", func(_ *testing.T, b block) error { return c.compile(b) })
}
