package costs_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/costs"
)

func TestRoutesWithParameters(t *testing.T) {
	table := costs.New(map[string]int64{
		"/reports/{id}/export": 20, "/reports/latest/export": 2, "/orders/:id": 3, "/bills/<int:id>/": 4,
		"/files/{path...}": 5, "/files/small/*": 2, "/teams/{team}/files/{rest:path}": 6, "/{$}": 7,
		"/api/*": 10, "/api/users/{id}": 2, "/api/users/all": 30, "/api/icons/{id}.png": 0, "/data/{id}/all.csv": 8,
		"/{language}/print": 9, "/static/*": 0, "report": 11, "GET /users/{id}": 12,
		"/scans/{id}.pdf*": 13, "/flights/:from-:to": 14, "/api/{id:[0-9]+}": 1,
		"/v{n}/x": 15, "/report-{id}.pdf": 16, "/items/:id?": 17, "/tags/{tag?}": 18, "/blobs/{path:.+}": 19,
		`/people/:id(\d+)`: 21, "/trees/:path+": 22, "/v{n}/bulk/*": 23, "/jobs:run": 24, "/jobs/{id}:stop": 25,
		"/api/img-{width}x{height}": 0,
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
		"/api/search": 10, "/API/search": 10, "/api/img-search": 10,
		"/v1/x": 15, "/V22/X/": 15, "/v/x": 15, "/w1/x": 1, "/report-7.pdf": 16, "/report-.pdf": 16, "/report-7.png": 1,
		"/items/7": 17, "/items": 17, "/items/": 17, "/items/7/8": 1, "/tags/a": 18, "/tags": 18, "/blobs/a/b": 19,
		"/people/7": 21, "/trees/a/b": 22, "/v2/bulk/a/b": 23, "/jobs:run": 24, "/jobs:list": 1, "/jobs/7:stop": 25,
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

func TestAnOptionalFirstElementMatchesTheRoot(t *testing.T) {
	table := costs.New(map[string]int64{"/:id?": 5})
	for path, want := range map[string]int64{"/": 5, "/7": 5, "/7/8": 1} {
		if got := table.OfPath(path); got != want {
			t.Errorf("the path %s costs %d, want %d", path, got, want)
		}
	}
}

func TestRoutesThatNoPathMatchesAreReportedOnce(t *testing.T) {
	unmatchable := []string{
		"POST /export", "GET /users/{id}", "example.com/export", "https://example.com/*", "export", "^/export$",
		"/export?all=1", "/a%20b", "/a#b", "/users/[id]", "/api/.*", "/api/.+", "/(a|b)/x", `/users/\d+`,
		"/:language?/export", "/users(/:id)", "/users{/:id}", "/users/:id<int>", "/users/{id:[^/]+}",
		"/users/{id", "/export(.:format)", "/<path:page>/edit", "/v2/{name:.+}/blobs", "/:path+/edit",
		"/docs/[[...page]]", "/r/[^/]+/x",
	}
	for _, route := range append([]string{
		"*", "/", "/{$}", "/export", "/search*", "/v{n}/x", "/items/:id?", `/items/:id(\d+)?`, "/{id:[0-9]+}/x",
		"/{path:.+}", "/scans/{id}.pdf*", "/:from-:to", "/jobs:run", "/jobs/{id}:stop", "/$batch", "/Products({id})",
		"/c++", "/.well-known/*", "/shop.Orders/Get", "/v1/items:batch", "/v1/items:batch/", "/:version/items:batch",
		"/wiki/Special:Export/*", "/:from-:to/x", "/sms/+15551234567", "/content/jcr:content/*", "/users/:id/rev:n/diff",
		"/v2/urn:li:person/*", "/items[0]/x", "/hosts/[::1]", "/users/auth0|7", "/quotes/^GSPC", "/shares/C$", "/v1.*",
	}, unmatchable...) {
		table := costs.New(map[string]int64{route: 2})
		if err := table.CheckPathsOnce("api"); (err != nil) != slices.Contains(unmatchable, route) {
			t.Errorf("%s: %v", route, err)
		}
		if err := table.CheckPathsOnce("api"); err != nil {
			t.Errorf("%s: the second call returns %v", route, err)
		}
	}
}
