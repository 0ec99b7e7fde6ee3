// Cross checks the types of all packages and tests for other systems, with their sizes of numbers. It generates no
// code, so one system takes seconds instead of minutes.
//
//	go run .ci/cross/main.go darwin/arm64 linux/386
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// listed is the output of go list for one package: its files on the target system, and its resolved imports.
type listed struct {
	Dir, ImportPath, Name string
	ForTest               string
	GoFiles               []string
	ImportMap             map[string]string
	Module                *struct{ Main bool }
	Error                 *struct{ Err string }
}

// ours reports whether the package belongs to this module.
func (p listed) ours() bool { return p.Module != nil && p.Module.Main }

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: go run .ci/cross/main.go SYSTEM/ARCHITECTURE...")
		os.Exit(2)
	}
	failed := false
	for _, target := range os.Args[1:] {
		start := time.Now()
		own, err := check(target)
		if err != nil {
			failed = true
			fmt.Fprintf(os.Stderr, "%s:\n%v\n", target, err)
			continue
		}
		fmt.Printf("%s: %d packages and test packages, %.1f s\n", target, own, time.Since(start).Seconds())
	}
	if failed {
		os.Exit(1)
	}
}

// check loads everything that the module needs on a system, and says how many packages of it are the module's.
func check(target string) (own int, err error) {
	system, arch, ok := strings.Cut(target, "/")
	sizes := types.SizesFor("gc", arch)
	if !ok || sizes == nil {
		return 0, errors.New("no such system; name one as in linux/386")
	}
	packages, err := list(system, arch)
	if err != nil {
		return 0, err
	}
	l := &loader{fset: token.NewFileSet(), sizes: sizes, done: map[string]*types.Package{"unsafe": types.Unsafe}}
	for _, p := range packages {
		// The main packages that go test makes are the go command's own.
		if p.ImportPath == "unsafe" || strings.HasSuffix(p.ImportPath, ".test") {
			continue
		}
		if p.Error != nil {
			return 0, errors.New(p.Error.Err)
		}
		l.load(p)
		if p.ours() {
			own++
		}
	}
	if own == 0 {
		return 0, errors.New("no package of this module: nothing was checked")
	}
	return own, errors.Join(l.errors...)
}

// list returns all packages that the module and its tests need there, each after those that it imports.
func list(system, arch string) (all []listed, err error) {
	cmd := exec.Command("go", "list", "-deps", "-test",
		"-json=Dir,ImportPath,Name,ForTest,GoFiles,ImportMap,Module,Error", "./...")
	cmd.Env = append(os.Environ(), "GOOS="+system, "GOARCH="+arch, "CGO_ENABLED=0")
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(out)
	for {
		var p listed
		err := decoder.Decode(&p)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, errors.Join(err, cmd.Wait())
		}
		all = append(all, p)
	}
	return all, cmd.Wait()
}

// loader checks packages one after the other.
type loader struct {
	fset   *token.FileSet
	sizes  types.Sizes
	done   map[string]*types.Package
	errors []error
}

// load checks a package whose imports are loaded. In packages of other modules it reads only the declarations.
func (l *loader) load(p listed) {
	files := make([]*ast.File, len(p.GoFiles))
	failures := make([]error, len(p.GoFiles))
	var readers sync.WaitGroup
	for i, name := range p.GoFiles {
		readers.Go(func() {
			if !filepath.IsAbs(name) {
				name = filepath.Join(p.Dir, name)
			}
			files[i], failures[i] = parser.ParseFile(l.fset, name, nil, parser.SkipObjectResolution)
		})
	}
	readers.Wait()
	if err := errors.Join(failures...); err != nil {
		l.errors = append(l.errors, err)
		return
	}
	config := types.Config{
		Importer:         importer{l, p.ImportMap},
		Sizes:            l.sizes,
		IgnoreFuncBodies: !p.ours(),
		FakeImportC:      true,
		Error: func(err error) {
			if p.ours() {
				l.errors = append(l.errors, err)
			}
		},
	}
	// The variants of a package for tests have the path of the package itself, before a blank.
	path, _, _ := strings.Cut(p.ImportPath, " ")
	l.done[p.ImportPath], _ = config.Check(path, l.fset, files, nil) // its errors went to Error
}

// importer resolves the imports of one package.
type importer struct {
	l         *loader
	importMap map[string]string // from the path in the source to the path that go list prints
}

func (i importer) Import(path string) (*types.Package, error) {
	if other, ok := i.importMap[path]; ok {
		path = other
	}
	if p := i.l.done[path]; p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("package %s is not loaded", path)
}
