package licenses

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite licenses.txt")

const (
	repository = "../../.."
	preface    = `Jatah is built from the works below, all unchanged. Works with the same text are listed together.
To get the source code of a module, run: go mod download MODULE@VERSION
`
)

var licenseFile = regexp.MustCompile(`(?i)^((un)?licen[cs]e|copying|copyright|notice|patents)(-\w+)?(\.txt|\.md)?$`)

func TestTextIsUpToDate(t *testing.T) {
	files := map[string]string{ // by title
		"Jatah":                   repository + "/LICENSE",
		"uPlot, in the dashboard": repository + "/internal/server/uplot/uplot-license.txt",
	}
	for _, system := range []string{"linux", "darwin", "windows"} {
		findFiles(t, system, files)
	}
	want := render(t, files)
	if *update {
		if err := os.WriteFile("licenses.txt", []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if strings.ReplaceAll(Text, "\r", "") != want {
		t.Error("licenses.txt does not match the modules of the program; run: go generate ./internal/server/licenses")
	}
}

// findFiles adds the licence files that cover the program's packages: from each package up to the top of its module.
func findFiles(t *testing.T, system string, files map[string]string) {
	read(t, repository+"/go.mod") // go test must not use a cached result after this file has changed
	const format = "{{with .Module}}{{if not .Main}}{{.Path}}\t{{.Version}}\t{{.Dir}}\t{{$.ImportPath}}{{end}}{{end}}"
	cmd := exec.CommandContext(t.Context(), "go", "list", "-buildvcs=false", "-deps", "-f", format, "./cmd/jatah")
	cmd.Dir, cmd.Stderr = repository, t.Output()
	cmd.Env = append(os.Environ(), "GOOS="+system, "GOARCH=amd64", "CGO_ENABLED=0", "GOWORK=off")
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		f := strings.Split(strings.TrimSpace(line), "\t")
		module, version, top, pkg := f[0], f[1], f[2], f[3]
		dir, found := "", false
		for element := range strings.SplitSeq(strings.TrimPrefix(pkg, module), "/") {
			dir = path.Join(dir, element)
			entries, _ := os.ReadDir(filepath.Join(top, dir))
			for _, e := range entries {
				if name := path.Join(dir, e.Name()); licenseFile.MatchString(e.Name()) && !e.IsDir() {
					files[module+"@"+version+", "+name] = filepath.Join(top, name)
					found = true
				}
			}
		}
		if !found {
			t.Fatalf("%s has no licence file, so it must not be in the program", pkg)
		}
		if module == "golang.org/x/sys" { // Go has the same licence, and some installations of Go lack the file
			files["Go, its runtime and standard library"] = filepath.Join(top, "LICENSE")
		}
	}
}

func render(t *testing.T, files map[string]string) string {
	var texts []string
	titles := map[string]string{} // by text
	for _, title := range slices.Sorted(maps.Keys(files)) {
		text := read(t, files[title])
		if titles[text] == "" {
			texts = append(texts, text)
		}
		titles[text] += title + "\n"
	}
	all, rule := preface, strings.Repeat("=", 80)
	for _, text := range texts {
		all += fmt.Sprintf("\n%s\n%s%s\n\n%s\n", rule, titles[text], rule, text)
	}
	return all
}

func read(t *testing.T, file string) string {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Trim(strings.ReplaceAll(string(text), "\r", ""), "\n")
}
