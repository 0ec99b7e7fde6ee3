package config

import (
	"net/http"
	"testing"

	"github.com/jatah-io/jatah/middleware"
)

func TestQueryOnlyLetsACostIgnoreTheBody(t *testing.T) {
	e, err := middleware.New(nil, middleware.Config{})
	if err != nil {
		t.Fatal(err)
	}
	header := http.Header{"Content-Type": {"application/json"}}
	for only, want := range map[bool]int64{false: 9, true: 2} {
		q, err := e.Describe(t.Context(), http.MethodPost, "shop.example", "/?rows=2", "127.0.0.1:1", header)
		if err != nil {
			t.Fatal(err)
		}
		c := EdgeCost{Query: "rows", QueryOnly: only, Per: 1, Bounds: middleware.Bounds{Max: 9}}
		if got, err := c.cost()(q); got != want || err != nil {
			t.Errorf("query_only %v: cost %d, error %v, want %d", only, got, err, want)
		}
	}
}
