package compat

import (
	"bytes"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/tools/go/packages"
)

const module = "github.com/jatah-io/jatah"

// A tree is the source of one version.
type tree struct {
	dir   string
	build func() (program string, err error)
}

var (
	release           string // the short hash of the released commit
	released, current *tree
)

func TestMain(m *testing.M) {
	work, err := os.MkdirTemp("", "jatah-compat")
	if err == nil {
		defer os.RemoveAll(work)
		err = prepare(work)
	}
	if err != nil {
		panic(err)
	}
	m.Run()
}

// prepare unpacks the release into the directory work.
func prepare(work string) error {
	root, err := filepath.Abs("../../..")
	if err != nil {
		return err
	}
	text, err := os.ReadFile(filepath.Join(root, ".ci/releases"))
	if err != nil {
		return err
	}
	commits := strings.Fields(string(text))
	commit := commits[len(commits)-1]
	release = commit[:8]
	archive, source := filepath.Join(work, "source.tar"), filepath.Join(work, release)
	// A checkout that belongs to another user is read all the same.
	if _, err := run(root, "git", "-c", "safe.directory=*", "archive", "--prefix", release+"/", "-o", archive,
		commit); err != nil {
		return fmt.Errorf("these tests need a clone whose history has the commit %s: %w", release, err)
	}
	released = newTree(source, filepath.Join(work, "released"))
	current = newTree(root, filepath.Join(work, "current"))
	_, err = run(work, "tar", "-xf", archive)
	return err
}

func newTree(dir, program string) *tree {
	return &tree{dir: dir, build: sync.OnceValues(func() (string, error) {
		_, err := run(filepath.Join(dir, "server/envoy"), "go", "build", "-buildvcs=false", "-o", program, "./cmd/jatah")
		return program, err
	})}
}

// run returns the standard output of a command. An error includes its standard error.
func run(dir, name string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%v: %w\n%s", cmd, err, &stderr)
	}
	return string(out), nil
}

// jatah runs the program of a version in dir, which is also its home, with only the given variables.
func (v *tree) jatah(t *testing.T, dir string, variables []string, args ...string) (output string, ok bool) {
	t.Helper()
	program, err := v.build()
	must(t, err)
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Env = dir, append([]string{"HOME=" + dir}, variables...)
	out, err := cmd.CombinedOutput()
	if _, exited := errors.AsType[*exec.ExitError](err); !exited {
		must(t, err)
	}
	return string(out), err == nil
}

func (v *tree) read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(v.dir, path))
	must(t, err)
	return string(text)
}

// files returns the paths of the files below a directory whose names have the suffix.
func (v *tree) files(t *testing.T, dir, suffix string) (paths []string) {
	t.Helper()
	must(t, fs.WalkDir(os.DirFS(v.dir), dir, func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, suffix) {
			paths = append(paths, path)
		}
		return err
	}))
	return paths
}

// load type-checks the packages in a directory. It reads the declarations of their dependencies from the source,
// because Go would compile Jatah once more for each module that requires it.
func load(t *testing.T, config packages.Config, patterns ...string) []*packages.Package {
	t.Helper()
	config.Mode = packages.NeedName | packages.NeedTypes | packages.NeedImports | packages.NeedDeps
	config.ParseFile = func(fset *token.FileSet, path string, source []byte) (*ast.File, error) {
		file, err := parser.ParseFile(fset, path, source, parser.SkipObjectResolution)
		for _, declaration := range file.Decls {
			if f, ok := declaration.(*ast.FuncDecl); ok && !strings.HasPrefix(path, config.Dir) {
				f.Body = nil
			}
		}
		return file, err
	}
	loaded, err := packages.Load(&config, patterns...)
	must(t, err)
	return loaded
}

// A sample is a program or a configuration that users may have copied.
type sample struct{ place, text string }

// A block is a sample on a page.
type block struct {
	sample
	quoted bool // it is a part of a file of the repository
}

// blocks returns the fenced blocks in one language of the pages for users.
func (v *tree) blocks(t *testing.T, language string) (blocks []block) {
	t.Helper()
	fenced := regexp.MustCompile("(?ms)^(?:<!-- from: \\S+ -->\n)?( *)```" + language + "\n(.*?)^ *```")
	isDecisionRecord := func(path string) bool { return strings.HasPrefix(path, "docs/adr/") }
	for _, path := range append(slices.DeleteFunc(v.files(t, "docs", ".md"), isDecisionRecord), "README.md") {
		page := v.read(t, path)
		for _, at := range fenced.FindAllStringSubmatchIndex(page, -1) {
			indent, text := page[at[2]:at[3]], page[at[4]:at[5]]
			blocks = append(blocks, block{sample{
				place: fmt.Sprintf("%s:%d", path, 1+strings.Count(page[:at[2]], "\n")),
				text:  strings.ReplaceAll("\n"+text, "\n"+indent, "\n")[1:],
			}, at[0] < at[2]})
		}
	}
	return blocks
}

// matches returns the first group of each match of a regular expression.
func matches(pattern, text string) (found []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	return found
}

func write(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, []byte(text), 0o600))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// needAtLeast fails if a test has found so little in the release that it probably misreads the release's files.
func needAtLeast(t *testing.T, want, got int, what string) {
	t.Helper()
	t.Logf("%s has %d %s", release, got, what)
	if got < want {
		t.Fatalf("want at least %d", want)
	}
}
