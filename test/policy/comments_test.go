package policy

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// The compiler does not read comments, and go doc prints a broken link as plain text. So without this test, a comment
// keeps the old name after a rename. It only parses the source, which is fast and covers all modules and build tags.
func TestCommentsNameWhatExists(t *testing.T) {
	scale.SkipIfSmall(t)
	fset := token.NewFileSet()
	var files []*ast.File
	err := filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "node_modules", "testdata"}, d.Name()):
			return fs.SkipDir
		case d.IsDir() || !strings.HasSuffix(name, ".go"):
			return nil
		}
		file, err := parser.ParseFile(fset, name, nil, parser.ParseComments|parser.SkipObjectResolution)
		files = append(files, file)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	known := indexSymbols(files...)
	for _, file := range files {
		for _, group := range file.Comments {
			for _, comment := range group.List {
				for _, name := range known.unresolved(file, comment.Text) {
					t.Errorf("%s: the comment names %s, which does not exist", fset.Position(comment.Pos()), name)
				}
			}
		}
	}
}

// On pkg.go.dev, a bare path such as docs/README.md is no link. TestCodeNamesPagesThatExist checks the page and the
// anchor of each URL.
func TestPublicCommentsLinkPagesByURL(t *testing.T) {
	const repository = "https://" + module + "/blob/main/"
	page := regexp.MustCompile(`\S*\bdocs/\S+`)
	fset := token.NewFileSet()
	for dir := range strings.FieldsSeq(stable + " " + contrib) {
		for _, file := range parsePackage(t, fset, dir) {
			ast.FileExports(file)
			for node := range ast.Preorder(file) {
				comment, ok := node.(*ast.Comment)
				if !ok {
					continue
				}
				for _, link := range page.FindAllString(comment.Text, -1) {
					if !strings.Contains(link, repository) {
						t.Errorf("%s: %s is no link, want a URL below %s", fset.Position(comment.Pos()), link, repository)
					}
				}
			}
		}
	}
}

func TestUnresolvedNamesAreFound(t *testing.T) {
	const source = `package p; type T struct{ Field int }; func (*T) Method(); type Alias = T; type Outer struct{ *T }`
	file, err := parser.ParseFile(token.NewFileSet(), "", source, 0)
	if err != nil {
		t.Fatal(err)
	}
	for comment, want := range map[string]string{
		"[T], [*p.T], p.T.Field, [Alias.Method] and Outer.Field": "",
		"[io.Reader], list[Index], [OPTION] and p.go":            "",
		"[Gone] [p.Gone] [T.Gone] [Gone.Method]":                 "Gone p.Gone T.Gone Gone.Method",
		"p.Gone, p.Alias.Gone or Outer.Gone.":                    "p.Gone p.Alias.Gone Outer.Gone",
	} {
		if got := strings.Join(indexSymbols(file).unresolved(file, comment), " "); got != want {
			t.Errorf("%s: got %q, want %q", comment, got, want)
		}
	}
}

// symbols has our packages, their declarations, and the fields and methods of their types, under names such as
// "jatah.Node.Close". Packages of the same name are merged, because a comment does not say which one it means.
type symbols struct {
	declared map[string]bool
	bases    map[string][]string // for a type, those that it embeds or is defined as
}

func packageName(file *ast.File) string { return strings.TrimSuffix(file.Name.Name, "_test") }

func indexSymbols(files ...*ast.File) symbols {
	s := symbols{map[string]bool{}, map[string][]string{}}
	for _, file := range files {
		pkg := packageName(file)
		s.declared[pkg] = true
		ast.Inspect(file, func(node ast.Node) bool {
			switch node := node.(type) {
			case *ast.File, *ast.GenDecl:
				return true
			case *ast.ValueSpec:
				s.declare(pkg, node.Names...)
			case *ast.TypeSpec:
				s.declareType(pkg, node)
			case *ast.FuncDecl:
				scope := pkg
				if node.Recv != nil {
					scope = typeName(pkg, node.Recv.List[0].Type)
				}
				s.declare(scope, node.Name)
			}
			return false
		})
	}
	return s
}

func (s symbols) declare(scope string, names ...*ast.Ident) {
	for _, name := range names {
		s.declared[scope+"."+name.Name] = true
	}
}

func (s symbols) declareType(pkg string, spec *ast.TypeSpec) {
	name := typeName(pkg, spec.Name)
	s.declared[name] = true
	var members []*ast.Field
	switch typ := spec.Type.(type) {
	case *ast.StructType:
		members = typ.Fields.List
	case *ast.InterfaceType:
		members = typ.Methods.List
	default:
		s.bases[name] = append(s.bases[name], typeName(pkg, typ))
	}
	for _, member := range members {
		s.declare(name, member.Names...)
		if embedded := len(member.Names) == 0; embedded {
			base := typeName(pkg, member.Type)
			_, field, _ := strings.Cut(base, ".")
			s.declared[name+"."+field] = true
			s.bases[name] = append(s.bases[name], base)
		}
	}
}

// typeName returns the qualified name of a type that is written in pkg, or "" if it has none.
func typeName(pkg string, typ ast.Expr) string {
	switch typ := typ.(type) {
	case *ast.Ident:
		return pkg + "." + typ.Name
	case *ast.SelectorExpr:
		return typeName(typ.X.(*ast.Ident).Name, typ.Sel)
	case *ast.StarExpr:
		return typeName(pkg, typ.X)
	case *ast.IndexExpr:
		return typeName(pkg, typ.X)
	case *ast.IndexListExpr:
		return typeName(pkg, typ.X)
	}
	return ""
}

func (s symbols) hasMember(typ, member string) bool {
	return s.declared[typ+"."+member] ||
		slices.ContainsFunc(s.bases[typ], func(base string) bool { return base != typ && s.hasMember(base, member) })
}

// reference matches an exported name, with an optional bracket and package before it, and a member after it.
var reference = regexp.MustCompile(`(?:^|[\s(])(\[)?\*?((?:([a-z]\w*)\.)?([A-Z]\w*)(?:\.([A-Z]\w*))?)(\])?`)

// unresolved returns the references of a comment that point into our packages, but to nothing that is declared there.
func (s symbols) unresolved(file *ast.File, comment string) (names []string) {
	if strings.HasPrefix(comment, "//\t") { // in a code block, a variable may have the name of a package
		return nil
	}
	for _, match := range reference.FindAllStringSubmatch(comment, -1) {
		text, pkg, name, member := match[2], match[3], match[4], match[5]
		isLink := match[1] != "" && match[6] != "" && text != strings.ToUpper(text)
		var ours bool
		if pkg == "" {
			pkg = packageName(file)
			ours = isLink || s.declared[pkg+"."+name]
		} else {
			ours = s.declared[pkg] && !importsForeign(file, pkg)
		}
		exists := s.declared[pkg+"."+name] && (member == "" || s.hasMember(pkg+"."+name, member))
		if ours && !exists {
			names = append(names, text)
		}
	}
	return names
}

// importsForeign reports whether pkg is the name of another project's package in this file.
func importsForeign(file *ast.File, pkg string) bool {
	return slices.ContainsFunc(file.Imports, func(spec *ast.ImportSpec) bool {
		imported := strings.Trim(spec.Path.Value, `"`)
		_, ours := short(imported)
		return !ours && path.Base(imported) == pkg
	})
}
