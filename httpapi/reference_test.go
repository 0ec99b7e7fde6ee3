package httpapi

import (
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/jatah-io/jatah/internal/frontend/bodies"
)

const referencePage = "../docs/reference/http-api.md"

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// compareTable compares the first columns of the table under a heading with the wanted rows.
func compareTable(t *testing.T, heading string, columns int, want []string) {
	t.Helper()
	_, section, _ := strings.Cut(readText(t, referencePage), "\n## "+heading)
	section, _, _ = strings.Cut(section, "\n## ")
	var rows []string
	for line := range strings.Lines(section) {
		if strings.HasPrefix(line, "| `") {
			cells := strings.Split(strings.ReplaceAll(line, "`", ""), "|")[1 : 1+columns]
			rows = append(rows, strings.Join(strings.Fields(strings.Join(cells, " ")), " "))
		}
	}
	for _, row := range slices.Concat(rows, want) {
		if listed, exists := slices.Contains(rows, row), slices.Contains(want, row); listed != exists {
			t.Errorf("%q: in %s: %v, in the code: %v", row, referencePage, listed, exists)
		}
	}
}

func TestTheReferenceListsExactlyTheCalls(t *testing.T) {
	a := newAPI(t, Config{Metrics: http.NotFoundHandler(), Dashboard: http.NotFoundHandler()})
	calls := []string{forwardAuthPath + " take", extAuthzPath + " take"}
	for _, r := range a.h.routes() {
		call := r.method + " " + specPath(r.path)
		if r.needs != noRole {
			call += " " + r.needs.String()
		}
		calls = append(calls, call)
	}
	compareTable(t, "Calls", 2, calls)
}

func TestTheReferenceListsExactlyTheProblems(t *testing.T) {
	slug := regexp.MustCompile(`(?:slug:|slug\w* +=|conflict\(|[wW]riteProblem\(w,) ?"([a-z-]+)"`)
	var types []string
	for _, dir := range []string{".", "../server/internal/dashboard", "../middleware"} {
		files, _ := filepath.Glob(dir + "/*.go")
		for _, file := range slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
			for _, m := range slug.FindAllStringSubmatch(readText(t, file), -1) {
				types = append(types, m[1])
			}
		}
	}
	compareTable(t, "Errors", 1, types)
}

func TestOpenAPINamesTheFieldsOfReports(t *testing.T) {
	var spec struct {
		Components struct {
			Schemas map[string]struct{ Properties map[string]any }
		}
	}
	if err := yaml.Unmarshal(openAPI, &spec); err != nil {
		t.Fatal(err)
	}
	reports := map[string]any{"KeyState": bodies.Peek{}, "Cluster": bodies.Cluster{}, "Member": bodies.Member{}}
	for schema, body := range reports {
		for field := range reflect.TypeOf(body).Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			if _, ok := spec.Components.Schemas[schema].Properties[name]; !ok {
				t.Errorf("the schema %s of openapi.yaml lacks the field %s", schema, name)
			}
		}
	}
}

func TestTheReferenceNamesTheFieldsOfRequests(t *testing.T) {
	page := readText(t, referencePage)
	for _, name := range fieldNames {
		if !strings.Contains(page, "`"+name+"`") {
			t.Errorf("%s lacks the field %s", referencePage, name)
		}
	}
}
