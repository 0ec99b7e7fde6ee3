package httpapi

import (
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// With fallback deny, nothing passes while the owner is unresponsive. No limit was reached, so the status is 503.
func TestADenialByFallbackIsNot429(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := cutOff(t, testnode.NewCluster(t, 5), jatah.FallbackDeny)
		if _, err := testnode.Define(node, jatah.Limit{Name: "none", Rate: jatah.PerMinute(0)}); err != nil {
			t.Fatal(err)
		}
		h := New(node, Config{})
		for _, c := range []struct {
			path, body string
			status     int
		}{
			{"/v1/take", `{"limit":"api","key":"k"}`, 503},
			{"/v1/take?deny_status=403", `{"limit":"api","key":"k"}`, 403},
			{"/v1/take-all", `{"takes":[{"limit":"api","key":"k"}]}`, 503},
			{"/v1/take-all", `{"takes":[{"limit":"api","key":"k"},{"limit":"none","key":"k"}]}`, 429},
			{"/v1/acquire", `{"limit":"jobs","key":"k"}`, 503},
		} {
			w := httptest.NewRecorder()
			r := httptest.NewRequestWithContext(t.Context(), "POST", c.path, strings.NewReader(c.body))
			r.Header.Set("Content-Type", "application/json")
			h.ServeHTTP(w, r)
			decided := strings.Contains(w.Body.String(), `"allowed":false`) &&
				w.Header().Get("Content-Type") == "application/json"
			if w.Code != c.status || !decided || c.status == 503 &&
				(w.Header().Get("Retry-After") == "" || !strings.Contains(w.Body.String(), `"source":"deny"`)) {
				t.Errorf("%s %s: %d %v %s, want %d with the decision",
					c.path, c.body, w.Code, w.Header(), w.Body, c.status)
			}
		}
	})
}
