package httpapi

import (
	"testing"
	"testing/synctest"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// Anybody can forge a preflight, so it must not use up a total. And a real one must not be locked out for good.
func TestAPreflightChargesNoParentAndCanAlwaysBePaid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := New(testnode.Start(t, testnode.Config{},
			jatah.Limit{Name: "site", Rate: jatah.PerDay(1)},
			jatah.Limit{Name: "api", Rate: jatah.PerDay(2), Parent: "site"},
			jatah.Limit{Name: "customers", Rate: jatah.PerDay(0)},
			jatah.Limit{Name: "plans", Rate: jatah.PerDay(1), Plans: map[string]jatah.Quota{"pro": {Rate: jatah.PerDay(9)}}},
		), Config{})
		const preflight = `{"limit":"api","key":"p","preflight":true}`
		for _, c := range [][3]string{
			{"batch", preflight, `"allowed":true`},
			{"take-all", preflight, `"allowed":true`},
			{"batch", preflight, `"allowed":false`},
			{"batch", `{"limit":"api","key":"ada"}`, `"allowed":true`},
			{"batch", `{"limit":"api","key":"q","cost":9,"preflight":true}`, `"cost":2,"remaining":0`},
			{"batch", `{"limit":"plans","key":"p","preflight":true}`, `"plan":"pro","cost":1,"remaining":8`},
			{"batch", `{"limit":"customers","key":"p","preflight":true}`, `"allowed":true`},
			{"batch", `{"limit":"customers","key":"p","preflight":true}`, `"retry_after_ms":86400000`},
			{"batch", `{"limit":"customers","key":"q","preflight":true},{"limit":"customers","key":"r"}`, `"allowed":false`},
		} {
			testhttp.Want(t, c, post(h, "/v1/"+c[0], `{"takes":[`+c[1]+`]}`), 200, c[2])
		}
	})
}
