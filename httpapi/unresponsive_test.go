package httpapi

import (
	"testing"
	"testing/synctest"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// With fallback deny, nothing passes while the owner is unresponsive. No limit was reached, so the status is 503.
func TestADenialByFallbackIsNot429(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := cutOff(t, testnode.NewCluster(t, 5), jatah.FallbackDeny)
		testnode.Limit(t, node, jatah.Limit{Name: "none", Rate: jatah.PerMinute(0)})
		a := apiOf(t, node, Config{})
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
			w := a.want(c.status, "POST "+c.path, c.body, `"allowed":false`)
			testhttp.WantHeaders(t, c, w, "Content-Type", "application/json")
			if c.status == 503 {
				testhttp.Want(t, c, w, 503, `"source":"deny"`)
				wantWait(t, c, w)
			}
		}
	})
}
