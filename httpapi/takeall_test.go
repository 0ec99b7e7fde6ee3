package httpapi

import (
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
)

func TestTakeAllByteForByte(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dry := perMinute("dry", 1, 1)
		dry.DryRun = true
		child := perMinute("child", 60, 60)
		child.Parent = "total"
		a := newAPI(t, Config{}, perMinute("five", 5, 5), perMinute("three", 3, 3), dry,
			perMinute("total", 6, 6), child)
		for _, step := range []struct {
			query, body string
			status      int
			want        string
			retry       string
			limit       string // RateLimit
		}{
			{"", `{"takes":[{"limit":"five","key":"u","cost":4},{"limit":"three","key":["a", "b"],"cost":4}]}`, 429,
				`{"allowed":false,"violated":["three"],"results":[{"allowed":true,"limit":"five","key":"u","cost":4,` +
					`"remaining":5,"retry_after_ms":0,"reset_after_ms":0,"mode":"auto","source":"local","capacity":5},` +
					`{"allowed":false,"limit":"three","key":["a","b"],"cost":4,"remaining":3,"retry_after_ms":null,` +
					`"reset_after_ms":0,"mode":"auto","source":"local","reason":"4 ... burst 3","capacity":3}]}`,
				"", `"three";r=3`},
			{"", `{"takes":[{"limit":"five","key":"u","cost":2},{"limit":"three","key":"u","cost":2}]}`, 200,
				`{"allowed":true,"violated":[],"results":[` +
					`{"allowed":true,"limit":"five","key":"u","cost":2,"remaining":3,"retry_after_ms":0,` +
					`"reset_after_ms":24000,"mode":"auto","source":"local","capacity":5},` +
					`{"allowed":true,"limit":"three","key":"u","cost":2,"remaining":1,"retry_after_ms":0,` +
					`"reset_after_ms":40000,"mode":"auto","source":"local","capacity":3}]}`,
				"", `"three";r=1;t=40`},
			{"?deny_status=200",
				`{"takes":[{"limit":"five","key":"u","cost":4},{"limit":"three","key":"u","cost":2}]}`, 200,
				`{"allowed":false,"violated":["five","three"],"results":[` +
					`{"allowed":false,"limit":"five","key":"u","cost":4,"remaining":3,"retry_after_ms":12000,` +
					`"reset_after_ms":24000,"mode":"auto","source":"local","capacity":5},` +
					`{"allowed":false,"limit":"three","key":"u","cost":2,"remaining":1,"retry_after_ms":20000,` +
					`"reset_after_ms":40000,"mode":"auto","source":"local","capacity":3}]}`,
				"20", `"three";r=1;t=20`},
			{"", `{"takes":[{"limit":"dry","key":"u","cost":2},{"limit":"five","key":"u","cost":0}]}`, 200,
				`{"allowed":true,"violated":[],"results":[` +
					`{"allowed":true,"limit":"dry","key":"u","cost":2,"remaining":1,"retry_after_ms":0,` +
					`"reset_after_ms":0,"mode":"auto","source":"local","dry_run":true,"capacity":1},` +
					`{"allowed":true,"limit":"five","key":"u","cost":0,"remaining":3,"retry_after_ms":0,` +
					`"reset_after_ms":24000,"mode":"auto","source":"local","capacity":5}]}`,
				"", `"five";r=3;t=24`},
			{"", `{"takes":[{"limit":"child","key":"u","cost":7}]}`, 429,
				`{"allowed":false,"violated":["total"],"results":[` +
					`{"allowed":false,"limit":"child","key":"u","cost":7,"remaining":6,"retry_after_ms":null,` +
					`"reset_after_ms":0,"mode":"auto","source":"local","reason":"7 ... parent","capacity":60}]}`,
				"", `"child";r=6`},
		} {
			w := a.call("POST", "/v1/take-all"+step.query, step.body)
			wantJSON(t, step.body, w, step.status, step.want)
			testhttp.WantHeaders(t, step.body, w, "Retry-After", step.retry, "RateLimit", step.limit, "Content-Type",
				"application/json")
		}
		const underParent = `{"limit":"child","key":"u","cost":4}`
		a.want(200, "POST /v1/take", underParent, `"remaining":2,`)
		a.want(429, "POST /v1/take", underParent, `"retry_after_ms":20000,`)
		a.want(200, "POST /v1/batch", `{"takes":[`+underParent+`]}`, `"allowed":false`)
		a.want(200, "GET /v1/limits/child", "", `"parent":"total"`)
		if five, three := a.remaining("five", "u"), a.remaining("three", "u"); five != 3 || three != 1 {
			t.Errorf("left are %d and %d, want 3 and 1", five, three)
		}
	})
}

func TestBadTakeAllsTakeNothing(t *testing.T) {
	const good = `{"limit":"api","key":"u"}`
	a := newAPI(t, Config{MaxBatch: 3}, perMinute("api", 10, 10))
	for _, row := range []badTake{
		{"no takes", `{"takes":[]}`, 400, "bad-field", "takes", "takes is empty"},
		{"too many", `{"takes":[` + strings.Repeat(good+",", 3) + good + `]}`, 400, "bad-field", "takes",
			"more than 3 items"},
		{"unknown limit", `{"takes":[` + good + `,{"limit":"none","key":"u"}]}`, 404, "unknown-limit", "takes[1].limit",
			"this node knows api"},
		{"negative", `{"takes":[` + good + `,{"limit":"api","key":"u","cost":-1}]}`, 400, "bad-field", "takes[1].cost",
			"must not be negative"},
		{"empty key", `{"takes":[{"limit":"api","key":""},` + good + `]}`, 400, "bad-field", "takes[0].key",
			"must not be empty"},
		{"no object", `{"takes":[` + good + `,7]}`, 400, "bad-body", "takes[1]", "must be a JSON object"},
		{"no JSON", `{"takes":[` + good, 400, "bad-body", "", "not valid JSON"},
	} {
		t.Run(row.name, func(t *testing.T) {
			wantProblem(t, a.call("POST", "/v1/take-all", row.body), row.status, row.slug, row.field,
				row.states)
		})
	}
	wantProblem(t, a.call("POST", "/v1/take-all?x=1", `{"takes":[`+good+`]}`), 400, "bad-query", "x", "")
	expect.Equal(t, "remaining", a.remaining("api", "u"), 10)
}

func TestALimitInDryRunSendsNoHeaders(t *testing.T) {
	const take = `{"limit":"api","key":"k"}`
	for _, dryRun := range []bool{false, true} {
		for route, body := range map[string]string{
			"POST /v1/take": take, "POST /v1/take-all": `{"takes":[` + take + `]}`,
			"POST /v1/batch": `{"headers":true,"takes":[` + take + `]}`,
		} {
			a := newAPI(t, Config{}, jatah.Limit{Name: "api", Rate: jatah.PerHour(1), DryRun: dryRun})
			w := a.want(200, route, body)
			sent := w.Header().Get("RateLimit") != "" || strings.Contains(w.Body.String(), `"headers"`)
			expect.Equal(t, "headers of "+route, sent, !dryRun)
		}
	}
}

func TestEachResultOfATakeAllHasTheQuotaThatApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{}, jatah.Limit{Name: "tpm", Rate: jatah.PerMinute(1000),
			Plans:     map[string]jatah.Quota{"pro": {Rate: jatah.PerMinute(2000)}},
			Overrides: []jatah.Override{{Key: "vip", Rate: jatah.PerMinute(5000)}}})
		w := a.call("POST", "/v1/take-all", `{"takes":[{"limit":"tpm","key":"a"},{"limit":"tpm","key":"b","plan":"pro"},
{"limit":"tpm","key":"c","rate":"3000/min"},{"limit":"tpm","key":"vip","rate":"3000/min"}]}`)
		got := regexp.MustCompile(`"capacity":(\d+)`).FindAllString(w.Body.String(), -1)
		expect.Equal(t, "capacities", strings.Join(got, " "),
			`"capacity":1000 "capacity":2000 "capacity":3000 "capacity":5000`)
	})
}
