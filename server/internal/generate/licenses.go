package main

import (
	"fmt"
	"log"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const preface = `Jatah is built from the works below, all unchanged. Works with the same text are listed together.
To get the source code of a module, run: go mod download MODULE@VERSION
`

var licenseFile = regexp.MustCompile(`(?i)^((un)?licen[cs]e|copying|copyright|notice|patents)(-\w+)?(\.txt|\.md)?$`)

// writeLicenses collects the licences of all that the program links on any system, which a release must include.
func writeLicenses() {
	files := map[string]string{ // by title
		"Jatah":                   "LICENSE",
		"uPlot, in the dashboard": "server/internal/webui/uplot-license.txt",
	}
	for _, system := range []string{"linux", "darwin", "windows"} {
		findLicenses(system, files)
	}
	write("server/internal/cli/licenses.txt", joinLicenses(files))
}

// findLicenses adds the licence files that cover the program's packages: from each package up to the top of its module.
func findLicenses(system string, files map[string]string) {
	const format = "{{with .Module}}{{if not (or .Main .Replace)}}" +
		"{{.Path}}\t{{.Version}}\t{{.Dir}}\t{{$.ImportPath}}{{end}}{{end}}"
	cmd := exec.Command("go", "-C", "server/envoy", "list", "-buildvcs=false", "-deps", "-f", format, "./cmd/jatah")
	cmd.Stderr = os.Stderr
	cmd.Env = append(os.Environ(), "GOOS="+system, "GOARCH=amd64", "CGO_ENABLED=0", "GOWORK=off")
	out, err := cmd.Output()
	must(err)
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
			log.Fatalf("%s has no licence file, so it must not be in the program", pkg)
		}
		if module == "golang.org/x/sys" { // Go has the same licence, and some installations of Go lack the file
			files["Go, its runtime and standard library"] = filepath.Join(top, "LICENSE")
		}
	}
}

// joinLicenses lists each text once, below the titles of all works that have it.
func joinLicenses(files map[string]string) string {
	var texts []string
	titles := map[string]string{} // by text
	for _, title := range slices.Sorted(maps.Keys(files)) {
		text := strings.Trim(read(files[title]), "\n")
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
