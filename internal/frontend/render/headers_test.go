package render

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lib/limitheaders"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func window(name string, n int64, per time.Duration) *Fixed {
	return FixedOf(&hybrid.KeyLimit{Capacity: n,
		Spec: spec.Spec{Name: name, Algorithm: spec.FixedWindow, Rate: bucket.Per(n, per)}})
}

func left(n int64, reset time.Duration) *hybrid.Decision {
	return &hybrid.Decision{OK: true, Remaining: n, ResetAfter: 48 * time.Hour, RefillAfter: reset}
}

func denied(wait time.Duration) *hybrid.Decision {
	return &hybrid.Decision{RetryAfter: wait, ResetAfter: wait}
}

// rendered returns the header values for the items, ordered by name.
func rendered(o limitheaders.Options, retry time.Duration, items ...Item) *limitheaders.Values {
	var s HeaderSet
	s.Begin(-1, retry)
	s.Add(o, func() time.Time { return time.Unix(1000, 1) }, items...)
	return s.Values()
}

func show(head http.Header, names ...string) string {
	var all []string
	for _, name := range names {
		all = append(all, strings.Join(head.Values(name), " + "))
	}
	return strings.Join(all, " | ")
}

func TestSeveralLimitsShareTheFields(t *testing.T) {
	burst, daily := window("burst", 100, time.Minute), window("daily", 1000, 24*time.Hour)
	hourly := window("hourly", 100, time.Hour)
	permits := FixedOf(&hybrid.KeyLimit{Capacity: 5, Spec: spec.Spec{Name: "jobs", Algorithm: spec.Concurrency, Max: 5}})
	legacy := limitheaders.Options{OmitRateLimit: true, OmitXRateLimit: true, Legacy: true}
	for _, row := range []struct {
		o     limitheaders.Options
		retry time.Duration
		items []Item
		want  string
	}{
		{limitheaders.Options{}, 0, []Item{{burst, left(99, 50*time.Second)}, {daily, left(999, 86390*time.Second)}},
			`"burst";r=99;t=50, "daily";r=999;t=86390 | "burst";q=100;w=60, "daily";q=1000;w=86400 | 100 99 50 |  | `},
		{limitheaders.Options{Legacy: true}, 50 * time.Second,
			[]Item{{burst, denied(50 * time.Second)}, {daily, left(0, time.Hour)}},
			`"burst";r=0;t=50, "daily";r=0;t=3600 | "burst";q=100;w=60, ` +
				`"daily";q=1000;w=86400 | 100 0 50 | 100 0 50 | 50`},
		{limitheaders.Options{OmitRateLimit: true, OmitXRateLimit: true}, time.Nanosecond, []Item{{burst, denied(1)}},
			` |  |  |  | 1`},
		{limitheaders.Options{OmitRateLimit: true, ResetEpoch: true}, bucket.Never,
			[]Item{{burst, denied(bucket.Never)}, {daily, denied(time.Second)}}, ` |  | 100 0 |  | `},
		{limitheaders.Options{OmitRateLimit: true, ResetEpoch: true}, time.Second, []Item{{daily, denied(time.Second)}},
			` |  | 1000 0 1002 |  | 1`},
		{limitheaders.Options{}, 0,
			[]Item{{burst, left(7, time.Second)}, {burst, left(3, 2*time.Second)}, {burst, left(3, 3*time.Second)}},
			`"burst";r=3;t=3 | "burst";q=100;w=60 | 100 3 3 |  | `},
		{legacy, 0, []Item{{burst, left(99, time.Second)}, {daily, left(9, time.Hour)}},
			` | 100;w=60, 1000;w=86400 |  | 1000 9 3600 | `},
		{legacy, 0, []Item{{permits, left(4, 0)}, {window(`a,";q=1;w=`, 7, time.Minute), left(3, time.Second)}},
			` | 7;w=60 |  | 7 3 1 | `},
		{legacy, 0, []Item{{permits, left(4, bucket.Never)}}, ` |  |  | 5 4 | `},
		{legacy, 0, []Item{{permits, left(4, bucket.Never)}, {burst, left(99, time.Second)}}, ` |  |  | 5 4 | `},
		{legacy, 0, []Item{{burst, left(3, time.Second)}, {hourly, left(9, time.Hour)}}, ` | 100;w=60 |  | 100 3 1 | `},
		{legacy, 0, []Item{{burst, left(9, time.Second)}, {hourly, left(3, time.Hour)}},
			` | 100;w=3600 |  | 100 3 3600 | `},
		{legacy, 0, []Item{{burst, left(9, time.Second)}, {daily, left(3, time.Hour)}, {hourly, left(9, time.Hour)}},
			` | 100;w=3600, 1000;w=86400 |  | 1000 3 3600 | `},
		{limitheaders.Options{}, 0, nil, ` |  |  |  | `},
	} {
		head := http.Header{}
		rendered(row.o, row.retry, row.items...).Put(head, row.o)
		family := func(names *[3]string) string {
			return strings.TrimSpace(strings.Join([]string{head.Get(names[0]), head.Get(names[1]), head.Get(names[2])},
				" "))
		}
		got := show(head, "RateLimit", "RateLimit-Policy") + " | " + family(&limitheaders.XNames) + " | " +
			family(&limitheaders.LegacyNames) + " | " + head.Get("Retry-After")
		if got != row.want {
			t.Errorf("%+v\n got %s\nwant %s", row.o, got, row.want)
		}
	}
}

func TestMergeKeepsWhatIsThere(t *testing.T) {
	burst, daily := window("burst", 100, time.Minute), window("daily", 1000, 24*time.Hour)
	for _, row := range []struct {
		name  string
		there http.Header
		items []Item
		want  string // RateLimit | RateLimit-Policy | X-RateLimit-Limit | -Remaining | -Reset
	}{
		{"another limit with more left",
			http.Header{"Ratelimit": {`"daily";r=999;t=9`}, "Ratelimit-Policy": {`"daily";q=1000;w=86400`},
				"X-Ratelimit-Limit": {"1000"}, "X-Ratelimit-Remaining": {"999"}, "X-Ratelimit-Reset": {"9"}},
			[]Item{{burst, left(5, time.Second)}},
			`"daily";r=999;t=9 + "burst";r=5;t=1 | "daily";q=1000;w=86400 + "burst";q=100;w=60 | 100 | 5 | 1`},
		{"another limit with less left",
			http.Header{"Ratelimit": {`"daily";r=4;t=9`}, "Ratelimit-Policy": {`"daily";q=1000;w=86400`},
				"X-Ratelimit-Limit": {"1000"}, "X-Ratelimit-Remaining": {"4"}, "X-Ratelimit-Reset": {"9"}},
			[]Item{{burst, left(5, time.Second)}},
			`"daily";r=4;t=9 + "burst";r=5;t=1 | "daily";q=1000;w=86400 + "burst";q=100;w=60 | 1000 | 4 | 9`},
		{"the same limit with more left",
			http.Header{"Ratelimit": {`"burst";r=7;t=1, "daily";r=9;t=9`},
				"Ratelimit-Policy": {`"burst";q=500;w=60, "daily";q=1000;w=86400`}},
			[]Item{{burst, left(5, time.Second)}},
			`"daily";r=9;t=9 + "burst";r=5;t=1 | "daily";q=1000;w=86400 + "burst";q=100;w=60 | 100 | 5 | 1`},
		{"the same limit with less left",
			http.Header{"Ratelimit": {`"burst";r=2;t=1`}, "Ratelimit-Policy": {`"burst";q=100;w=60`}},
			[]Item{{burst, left(5, time.Second)}, {daily, left(9, time.Second)}},
			`"burst";r=2;t=1 + "daily";r=9;t=1 | "burst";q=100;w=60 + "daily";q=1000;w=86400 | 100 | 5 | 1`},
		{"the same limit with less left, in draft 12",
			http.Header{"Ratelimit": {`"burst";a=2;w=1`}, "Ratelimit-Policy": {`"burst";q=50;w=60`}},
			[]Item{{burst, left(5, time.Second)}},
			`"burst";a=2;w=1 | "burst";q=50;w=60 | 100 | 5 | 1`},
		{"the same limit with a shorter wait, in draft 12",
			http.Header{"Ratelimit": {`"burst";a=5;w=1`}, "Ratelimit-Policy": {`"burst";q=50;w=60`}},
			[]Item{{burst, left(5, 2*time.Second)}},
			`"burst";r=5;t=2 | "burst";q=100;w=60 | 100 | 5 | 2`},
		{"the same twice",
			http.Header{"Ratelimit": {`"burst";r=5;t=1`}, "Ratelimit-Policy": {`"burst";q=100;w=60`}},
			[]Item{{burst, left(5, time.Second)}},
			`"burst";r=5;t=1 | "burst";q=100;w=60 | 100 | 5 | 1`},
		{"what nobody can read",
			http.Header{
				"Ratelimit": {`limit=10, remaining=3`, `"a,b\"c" ;r=1`, `"open`}, "X-Ratelimit-Remaining": {"many"},
			},
			[]Item{{burst, left(5, time.Second)}},
			`limit=10, remaining=3 + "a,b\"c" ;r=1 + "open + "burst";r=5;t=1 | "burst";q=100;w=60 | 100 | 5 | 1`},
	} {
		shared := row.there["Ratelimit"]
		before := strings.Join(shared[:cap(shared)], "+")
		rendered(limitheaders.Options{}, 0, row.items...).Merge(row.there, limitheaders.Options{})
		got := show(row.there, "RateLimit", "RateLimit-Policy", "X-RateLimit-Limit", "X-RateLimit-Remaining",
			"X-RateLimit-Reset")
		if got != row.want {
			t.Errorf("%s\n got %s\nwant %s", row.name, got, row.want)
		}
		if strings.Join(shared[:cap(shared)], "+") != before {
			t.Errorf("%s: lines of another limiter were changed in place", row.name)
		}
	}
}

// A denial wins over another limit that also has nothing left.
func TestMergeTellsOfTheDenial(t *testing.T) {
	head := http.Header{"X-Ratelimit-Limit": {"7"}, "X-Ratelimit-Remaining": {"0"}, "X-Ratelimit-Reset": {"9"}}
	o := limitheaders.Options{Legacy: true}
	rendered(o, time.Minute, Item{window("burst", 100, time.Minute), denied(time.Minute)}).Merge(head, o)
	got := show(head, "X-RateLimit-Limit", "X-RateLimit-Reset", "RateLimit-Limit", "Retry-After")
	expect.Equal(t, "headers", got, "100 | 60 | 100 | 60")
}
