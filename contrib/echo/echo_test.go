package jatahecho_test

import (
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/labstack/echo/v5"

	"github.com/jatah-io/jatah"
	jatahecho "github.com/jatah-io/jatah/contrib/echo"
	"github.com/jatah-io/jatah/middleware"
)

func TestOnlyFailedLoginsCount(t *testing.T) {
	node := start(t)
	tries := node.MustDefine(jatah.Limit{Name: "tries", Rate: jatah.PerDay(2)})
	use := middleware.RuleLimit{Limiter: tries, Key: middleware.ByIP, Counts: middleware.Failures}
	rules, err := middleware.New(node, middleware.Config{Rules: []middleware.Rule{{Limits: []middleware.RuleLimit{use}}}})
	if err != nil {
		t.Fatal(err)
	}
	served := 0
	router := echo.New()
	router.POST("/login", func(c *echo.Context) error {
		served++
		if c.QueryParam("password") != "right" {
			return echo.ErrUnauthorized // Echo would write the response only after all middleware
		}
		return c.NoContent(200)
	}, jatahecho.Middleware(rules))
	var statuses []int
	for _, password := range []string{"right", "right", "right", "wrong", "wrong", "right"} {
		w := httptest.NewRecorder()
		router.ServeHTTP(w, httptest.NewRequest("POST", "/login?password="+password, nil))
		statuses = append(statuses, w.Code)
	}
	if want := []int{200, 200, 200, 401, 401, 429}; !slices.Equal(statuses, want) || served != 5 {
		t.Errorf("got %v and served %d, want %v and 5", statuses, served, want)
	}
}
