package compat

import (
	"go/types"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

// The programs come second, because a deliberate change of the API excuses the errors that it causes in them.
func TestGoProgramsKeepWorking(t *testing.T) {
	t.Parallel()
	all := upgradeSteps(t)
	var deliberate []string
	t.Run("API", func(t *testing.T) {
		for _, c := range incompatibleChanges(t) {
			b := c.breach
			if all.cover(breach{name: c.qualified, removed: b.removed}) {
				b.name = c.qualified
			}
			all.require(t, b)
			if all.cover(b) {
				deliberate = append(deliberate, b.name[strings.LastIndexAny(b.name, "./")+1:])
			}
		}
	})
	t.Run("examples and pages", func(t *testing.T) {
		programs := append(examples(t, "examples"), programsOfPages(t)...)
		needAtLeast(t, 15, len(programs), "files of programs")
		compile(t, ".", programs, deliberate)
	})
	t.Run("frameworks", func(t *testing.T) { compile(t, frameworks, examples(t, frameworks), deliberate) })
}

// api returns the packages in the given directories, except those that this version lacks.
func (v *tree) api(t *testing.T, dirs []string) map[string]*types.Package {
	byModule := map[string][]string{}
	for _, dir := range dirs {
		if sources, _ := filepath.Glob(filepath.Join(v.dir, dir, "*.go")); len(sources) == 0 {
			continue
		}
		root := filepath.Join(v.dir, dir)
		if _, err := os.Stat(filepath.Join(root, "go.mod")); err != nil {
			root = v.dir
		}
		byModule[root] = append(byModule[root], path.Join(module, dir))
	}
	api := map[string]*types.Package{}
	for root, paths := range byModule {
		for _, p := range load(t, packages.Config{Dir: root}, paths...) {
			if len(p.Errors) > 0 {
				t.Fatal(p.Errors)
			}
			api[p.PkgPath] = p.Types
		}
	}
	return api
}

// A change is an incompatible change of the API.
type change struct {
	breach           // named jatah.Start, Limiter.Take, or by the directory of a package
	qualified string // the name with its package, which a step may use too: jatah.Limiter.Take
}

// subject matches the start of a message of apidiff, such as "(*Limiter).Take: removed".
var subject = regexp.MustCompile(`^[^:,]*`)

func incompatibleChanges(t *testing.T) (changes []change) {
	_, table, _ := strings.Cut(released.read(t, "docs/reference/compatibility.md"), "## Go packages")
	var dirs []string
	for _, cell := range matches(`(?m)^\|.*\|(.*)\|$`, table) {
		dirs = append(dirs, matches(codeSpan, strings.Replace(cell, "`jatah`", "`.`", 1))...)
	}
	before, after := released.api(t, dirs), current.api(t, dirs)
	needAtLeast(t, max(10, len(dirs)), len(before), "packages with a promise")
	for _, dir := range dirs {
		old, now := before[path.Join(module, dir)], after[path.Join(module, dir)]
		if now == nil {
			changes = append(changes, change{breach{dir, true, "the package " + dir + " is gone"}, dir})
			continue
		}
		for _, c := range apidiff.Changes(old, now).Changes {
			if c.Compatible {
				continue
			}
			name := strings.NewReplacer("(", "", "*", "", ")", "").Replace(subject.FindString(c.Message))
			qualified := old.Name() + "." + name
			if !strings.Contains(name, ".") {
				name = qualified
			}
			removed := strings.HasSuffix(c.Message, ": removed")
			changes = append(changes, change{breach{name, removed, "package " + old.Name() + ": " + c.Message}, qualified})
		}
	}
	return changes
}

// frameworks has the examples that are a module of their own.
const frameworks = "examples/frameworks"

var kitImport = regexp.MustCompile(`/test/?kit/`)

// examples returns the released Go files of the module in dir. It leaves out the tests that need the test kit, which
// has no promise. Those of the frameworks all do.
func examples(t *testing.T, dir string) (files []sample) {
	for _, file := range released.files(t, dir, ".go") {
		text := released.read(t, file)
		needsKit := strings.HasSuffix(file, "_test.go") && (dir == frameworks || kitImport.MatchString(text))
		if !needsKit && strings.HasPrefix(file, frameworks) == (dir == frameworks) {
			files = append(files, sample{file, text})
		}
	}
	return files
}

// programsOfPages returns the released blocks that are whole programs, and not quoted from an example.
func programsOfPages(t *testing.T) (files []sample) {
	for _, b := range released.blocks(t, "go") {
		isWhole := strings.Contains(b.text, "package main\n") && strings.Contains(b.text, "\nfunc main()")
		if isWhole && !b.quoted {
			files = append(files, sample{strings.Replace(b.place, ".md:", "-line-", 1) + "/main.go", b.text})
		}
	}
	return files
}

// compile checks the files against this checkout, in a user's module that has the requirements of a released one.
// It accepts an error that mentions a deliberately changed identifier, or whose line does.
func compile(t *testing.T, releasedModule string, files []sample, deliberate []string) {
	dir := t.TempDir()
	write(t, filepath.Join(dir, "go.mod"), released.read(t, releasedModule+"/go.mod"))
	write(t, filepath.Join(dir, "go.sum"), released.read(t, releasedModule+"/go.sum")+current.read(t, "go.sum"))
	_, err := run(dir, "go", "mod", "edit", "-module=example.com/user",
		"-require="+module+"@v0.0.0", "-replace="+module+"="+current.dir)
	must(t, err)
	for _, f := range files {
		write(t, filepath.Join(dir, f.place), f.text)
	}
	_, err = run(dir, "go", "list", "-mod=mod", "-e", "-deps", "./...") // raises requirements, as go get would
	must(t, err)
	programs := load(t, packages.Config{Dir: dir, Tests: true}, "./...")
	needAtLeast(t, 1, len(programs), "packages of programs")
	for _, p := range programs {
		if strings.HasSuffix(p.PkgPath, ".test") { // the main package that go test generates
			continue
		}
		if len(p.TypeErrors) == 0 && len(p.Errors) > 0 {
			t.Errorf("%s: %v", p.PkgPath, p.Errors)
		}
		for _, e := range p.TypeErrors {
			at := e.Fset.Position(e.Pos)
			file := files[slices.IndexFunc(files, func(f sample) bool { return strings.HasSuffix(at.Filename, f.place) })]
			line := strings.Split(file.text, "\n")[at.Line-1]
			words := matches(`(\w+)`, e.Msg+" "+line)
			report := t.Errorf
			if slices.ContainsFunc(deliberate, func(name string) bool { return slices.Contains(words, name) }) {
				report = t.Logf
			}
			report("%s:%d of %s no longer compiles: %s", file.place, at.Line, release, e.Msg)
		}
	}
}
