// Package playground serves the page of "jatah playground", which shows what a rate and a burst do to a demand.
//
// The page only draws. For each change of a setting it asks this package, which runs the demand through the algorithms
// of package bucket on a simulated clock. The server keeps no state, and the ranges of the settings bound its work.
package playground

import (
	"embed"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/jatah-io/jatah/server/internal/webui"
)

//go:embed assets
var embedded embed.FS

// Handler returns the handler of the page and its data. It is safe for concurrent use.
func Handler() http.Handler {
	mux := http.NewServeMux()
	for name, file := range webui.Files(embedded) {
		if name == "index.html" {
			name = "{$}"
		}
		mux.Handle("GET /"+name, file)
	}
	mux.Handle("GET /run/limit", endpoint(readScenario, scenario.run))
	mux.Handle("GET /run/mikrotik", endpoint(readSimpleQueue, simpleQueue.run))
	return mux
}

// endpoint reads settings from the query, and responds with the result of their run or with a problem.
func endpoint[S, R any](read func(*form) S, run func(S) (R, error)) http.Handler {
	return webui.Uncached(func(w http.ResponseWriter, r *http.Request) {
		f := &form{values: r.URL.Query()}
		settings := read(f)
		if f.problem != nil {
			respond(w, http.StatusBadRequest, f.problem)
			return
		}
		result, err := run(settings)
		if err != nil {
			respond(w, http.StatusInternalServerError, problem{Message: err.Error()})
			return
		}
		respond(w, http.StatusOK, result)
	})
}

func respond(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // An error means that the client is gone.
}

// problem tells the visitor which setting to correct, and how.
type problem struct {
	Setting string `json:"setting"`
	Message string `json:"message"`
}

// form reads settings, and remembers the first that is bad. The values that it returns are then meaningless.
type form struct {
	values  url.Values
	problem *problem
}

// require rejects a setting unless ok. want completes the sentence "It must be ...".
func (f *form) require(ok bool, name, want string) {
	if !ok && f.problem == nil {
		f.problem = &problem{name, fmt.Sprintf("%s is %.40q. It must be %s.", name, f.values.Get(name), want)}
	}
}

// count reads a whole number from 1 to most.
func (f *form) count(name string, most int64) int64 {
	n, err := strconv.ParseInt(f.values.Get(name), 10, 64)
	f.require(err == nil && n >= 1 && n <= most, name, fmt.Sprintf("a whole number from 1 to %d", most))
	return n
}

func (f *form) choice(name string, choices ...string) string {
	value := f.values.Get(name)
	f.require(slices.Contains(choices, value), name, "one of "+strings.Join(choices, ", "))
	return value
}
