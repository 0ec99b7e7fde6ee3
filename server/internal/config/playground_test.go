package config

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/server/internal/playground"
)

// played is a part of the playground's response.
type played struct {
	Traces   []struct{ Algorithm, Limit string } // first the demand without a limit, and then each algorithm
	Snippets struct{ YAML, Go, Flag string }
}

// play runs the playground with some changes. They come first in the query, so they win.
func play(t *testing.T, changes string) (body played) {
	t.Helper()
	const defaults = "&per=s&rate=10&burst=100&pattern=flood&demand=1&page=50&algorithm=token_bucket"
	w := httptest.NewRecorder()
	playground.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/run/limit?"+changes+defaults, nil))
	if err := json.Unmarshal(w.Body.Bytes(), &body); err != nil || len(body.Traces) < 2 {
		t.Fatalf("%s: got %d %.200s (%v)", changes, w.Code, w.Body, err)
	}
	return body
}

// The server accepts the YAML and the flag, the compiler accepts the Go, and each is the limit that the page has run.
func TestThePlaygroundsSnippetsDefineTheLimitThatWasRun(t *testing.T) {
	scale.SkipIfSmall(t)
	if testing.Short() {
		t.Skip("builds a program")
	}
	var literals strings.Builder
	var limits []string
	for _, numbers := range []string{"", "rate=7&burst=13&per=min", "rate=700&burst=1", "rate=3&burst=1000&per=h"} {
		for i, trace := range play(t, numbers).Traces[1:] {
			r := play(t, numbers+"&algorithm="+trace.Algorithm)
			flag, value, _ := strings.Cut(r.Snippets.Flag, " ")
			fromFlag := onlyLimit(t, nil, Setting{Flag: flag, Field: "limits", Value: value})
			fromYAML := onlyLimit(t, &Document{Name: "jatah.yaml", Data: []byte(r.Snippets.YAML)})
			expect.Equal(t, r.Snippets.YAML, fromYAML, fromFlag)
			rule, err := bucket.Parse(strings.TrimPrefix(value, "api="))
			if err != nil {
				t.Fatal(err)
			}
			expect.Equal(t, value, rule.String(), r.Traces[1+i].Limit)
			limits = append(limits, fromFlag)
			literals.WriteString(r.Snippets.Go + ",\n")
		}
	}
	const program = `package main
		import ("fmt"; "time"; "github.com/jatah-io/jatah")
		func main() {
			for _, limit := range []jatah.Limit{%s} {
				text, _ := limit.MarshalJSON()
				fmt.Println(string(text))
			}
		}`
	file := filepath.Join(t.TempDir(), "main.go")
	if err := os.WriteFile(file, fmt.Appendf(nil, program, &literals), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), "go", "run", file).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	expect.Equal(t, "the limits in Go", string(out), strings.Join(limits, "\n")+"\n")
}

// onlyLimit returns the limit of a configuration as JSON.
func onlyLimit(t *testing.T, doc *Document, flags ...Setting) string {
	t.Helper()
	c, err := Merge(doc, nil, flags)
	if err != nil {
		t.Fatal(err)
	}
	text, err := spec.ToJSON(c.Limits[0])
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
