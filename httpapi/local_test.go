package httpapi

import (
	"testing"

	"github.com/jatah-io/jatah"
)

func TestABatchNamesTheLocalRule(t *testing.T) {
	two := jatah.PerSecond(2)
	const plain, deny = `"buckets":[{"burst":2,"per_second":2}]`, `"always":"deny"`
	for _, c := range []struct {
		limit jatah.Limit
		want  string
	}{
		{jatah.Limit{Rate: two, Burst: 10}, `"buckets":[{"burst":10,"per_second":2}]`},
		{jatah.Limit{Rate: two, Mode: jatah.Split}, plain},
		{jatah.Limit{Rate: two, Algorithm: jatah.SlidingWindow}, plain},
		{jatah.Limit{Rate: two, Fallback: jatah.FallbackAllow}, plain},
		{jatah.Limit{Rate: jatah.PerHour(0)}, `"buckets":[{"burst":0,"per_second":1}]`},
		{jatah.Limit{Rates: []jatah.Rate{jatah.PerHour(360), two}},
			`"buckets":[{"burst":2,"per_second":2},{"burst":360,"per_second":0.1}]`},
		{jatah.Limit{Rate: jatah.PerHour(1), Overrides: []jatah.Override{{Key: "k", Rate: two}}},
			plain + `,"override":true`},
		{jatah.Limit{Rate: two, DryRun: true, Fallback: jatah.FallbackDeny}, `"always":"allow"`},
		{jatah.Limit{Rate: two, Fallback: jatah.FallbackShare}, deny},
		{jatah.Limit{Rate: two, Fallback: jatah.FallbackWait}, deny},
		{jatah.Limit{Rate: two, DryRun: true, Parent: "backend"}, deny},
	} {
		c.limit.Name = "api"
		a := newAPI(t, Config{}, c.limit, jatah.Limit{Name: "backend", Rate: two, Fallback: jatah.FallbackDeny})
		a.want(200, "POST /v1/batch", `{"headers":true,"takes":[{"limit":"api","key":"k"}]}`, `"local":{`+c.want+"}")
	}
}
