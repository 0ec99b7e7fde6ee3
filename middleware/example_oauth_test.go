package middleware_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/middleware"
)

// An OAuth token endpoint answers a wrong password with 400, which Failures alone would not count.
func ExampleFailures_oauth() {
	node, err := jatah.Start(context.Background(), jatah.Config{})
	if err != nil {
		log.Fatal(err)
	}
	login := node.MustDefine(jatah.Limit{Name: "login", Rate: jatah.PerHour(5), Fallback: jatah.FallbackWait})
	loginAddress := node.MustDefine(jatah.Limit{Name: "login-address", Rate: jatah.PerHour(50),
		Fallback: jatah.FallbackWait})

	failed := func(status int) bool { return status == http.StatusBadRequest || middleware.Failures(status) }
	user := middleware.Body("username").Key()
	rule := middleware.Rule{
		Name: "token",
		When: middleware.All(middleware.Method("POST"), middleware.Path("/oauth/token")),
		Limits: []middleware.RuleLimit{
			{Limiter: login, Key: user.And(middleware.ByIP), Counts: failed},
			{Limiter: loginAddress, Key: middleware.ByIP, Counts: failed},
		},
		Response: &middleware.Response{OmitRateLimit: true, OmitXRateLimit: true},
	}
	rules, err := middleware.New(node, middleware.Config{Rules: []middleware.Rule{rule}})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	endpoint := rules.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.PostFormValue("password") != "secret" {
			http.Error(w, `{"error":"invalid_grant"}`, http.StatusBadRequest)
		}
	}))

	for _, password := range []string{"secret", "guess"} {
		var statuses []int
		for range 6 {
			form := strings.NewReader("grant_type=password&username=ada&password=" + password)
			r, w := httptest.NewRequest("POST", "/oauth/token", form), httptest.NewRecorder()
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
			endpoint.ServeHTTP(w, r)
			statuses = append(statuses, w.Code)
		}
		fmt.Println(password, statuses)
	}
	// Output:
	// secret [200 200 200 200 200 200]
	// guess [400 400 400 400 400 429]
}
