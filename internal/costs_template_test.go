package internal_test

import (
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/costs"
)

func TestRoutesWithParameters(t *testing.T) {
	table := costs.New(map[string]int64{
		"/reports/{id}/export": 20, "/reports/latest/export": 2, "/orders/:id": 3, "/bills/<int:id>/": 4,
		"/files/{path...}": 5, "/files/small/*": 2, "/teams/{team}/files/{rest:path}": 6, "/{$}": 7,
		"/api/*": 10, "/api/users/{id}": 2, "/api/users/all": 30, "/api/icons/{id}.png": 0, "/data/{id}/all.csv": 8,
		"/{language}/print": 9, "/static/*": 0, "report": 11, "GET /users/{id}": 12,
		"/scans/{id}.pdf*": 13, "/flights/:from-:to": 14, "/api/{id:[0-9]+}": 1,
	})
	for path, want := range map[string]int64{
		"/reports/7/export": 20, "/Reports/7/EXPORT/": 20, "/reports/7/export.json": 20, "/reports/a%2Fb/export": 20,
		"/reports/%2e/export": 20, "/reports//export": 20, "/reports/../export": 20, "/reports//./export": 20,
		"/reports/latest/export": 2, "/reports/export": 1, "/reports/7/8/export": 1, "/reports/7/exports": 1,
		"/orders/7": 3, "/orders/%2e": 3, "/orders/": 1, "/orders": 1, "/bills/7/": 4, "/bills/7": 4,
		"/files/a/b": 5, "/files/": 5, "/files/small/a": 2, "/teams/a/files/b/c": 6, "/teams//files": 6, "/": 7,
		"/api/users/7": 2, "/api/users/a.b": 2, "/api/users/7/": 10, "/api/USERS/7": 10, "/api/users/ALL": 30,
		"/api/icons/7.png": 0, "/api/icons/7.svg": 10, "/data/a-long-name-of-a-data-set-with-many-rows/all.csv.json": 8,
		"/en/print": 9, "/static/print": 9, "/static/a": 0, "/users/7": 1,
		"/scans/7.pdf": 13, "/scans/7.pdf/2": 13, "/scans/7.png": 1, "/flights/CGK-DPS": 14,
		"/api/search": 10, "/API/search": 10,
	} {
		if got := table.OfPath(path); got != want {
			t.Errorf("the path %s costs %d, want %d", path, got, want)
		}
	}
	for route, want := range table.Map() {
		if got := table.Of(route); got != want {
			t.Errorf("the route %s costs %d, want %d", route, got, want)
		}
	}
}

func TestAnOverlongPathIsNotMatchedAgainstParameters(t *testing.T) {
	const maxPath = 2048 // the clients rely on this length
	table := costs.New(map[string]int64{"/{id}": 2, "/reports/{id}": 20})
	for length, want := range map[int]int64{maxPath: 2, maxPath + 1: 20} {
		if got := table.Highest("/" + strings.Repeat("a", length-1)); got != want {
			t.Errorf("a path of %d bytes costs %d, want %d", length, got, want)
		}
	}
}
