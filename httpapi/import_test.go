package httpapi

import (
	"testing"
	"testing/synctest"

	"github.com/jatah-io/jatah/middleware"
)

func TestAnImportDoesNotOutlastItsRow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{})
		a.want(201, "PUT /v1/limits/daily", `{"rate":"100/d","algorithm":"fixed_window"}`, "")
		const put = "PUT /v1/keys?limit=daily&key=a&used=100&reset_at="
		a.want(400, put+"2000-01-01T01:00:00Z", "", "Give the limit a calendar")
		a.want(200, put+"2000-01-02T00:00:00Z", "", `"raised":true`)
	})
}

func TestAnImportedAnchoredWindowEndsWithItsRow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{})
		a.want(201, "PUT /v1/limits/x", `{"rate":"100/d","algorithm":"anchored_window"}`, "")
		const put = "PUT /v1/keys?limit=x&key=u&used=100&reset_at=2000-01-01T01:00:00Z"
		a.want(200, put, "", `"raised":true`)
		a.want(200, put, "", `"raised":false`)
		a.want(429, "POST /v1/take", takeX, `"retry_after_ms":3600000,`)
	})
}

func TestAnImportedAnchoredWindowIsNoLongerThanItsLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{})
		a.want(201, "PUT /v1/limits/x", `{"rate":"100/d","algorithm":"anchored_window"}`, "")
		a.want(200, "PUT /v1/keys?limit=x&key=u&used=100&reset_at=2000-02-01T00:00:00Z", "", `"raised":true`)
		a.want(429, "POST /v1/take", takeX, `"retry_after_ms":86400000,`)
	})
}

func TestAnImportStopsBeforeACredential(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{}, perHour("api", 5))
		middleware.Limit(a.limiter("api"), middleware.ByHeader("X-Api-Key").Hashed())
		const account, secret = `{"key":"acme","used":1,"plain":true}`, `{"key":"secret","used":1}`
		a.want(200, "PUT /v1/keys/batch", `{"limit":"api","rows":[`+account+","+secret+`]}`, `"used":1,"burst":5}]}`)
		a.want(400, "PUT /v1/keys/batch", `{"limit":"api","rows":[`+secret+","+account+`]}`, "hash their keys")
		a.want(400, "PUT /v1/keys?limit=api&key=secret&used=1&plain=false", "", "hash their keys")
		a.want(400, "PUT /v1/keys?limit=api&key=secret&used=1&plain=1", "", "true or false")
		a.want(200, "GET /v1/peek?limit=api&key=secret", "", `"spent":0`)
		a.want(200, "PUT /v1/keys?limit=api&key=idle&used=1&plain=true", "", `"raised":true`)
	})
}

func TestImportOfAKey(t *testing.T) {
	a := newAPI(t, Config{})
	a.want(201, "PUT /v1/limits/quota", `{"rate":"100/d","plans":{"pro":{"rate":"1000/d"}}}`, "")
	a.want(201, "PUT /v1/limits/log", `{"rate":"100/d","algorithm":"sliding_log"}`, "")
	const put = "PUT /v1/keys?limit=quota&key=a&key=b&"
	a.want(200, put+"used=500&plan=pro", "", `"raised":true,"short":false,"plan_changed":true`)
	a.want(200, put+"used=20", "", `"raised":false,"short":false,"plan_changed":false`)
	a.want(200, put+"used=900&reset_at=0001-01-02T00:00:00Z", "", `"expired":true`)
	a.want(200, "GET /v1/peek?limit=quota&key=a&key=b", "", `"spent":500`)
	for query, want := range map[string]string{
		"plan=pro":                  "used is missing",
		"used=-1":                   "at least 0",
		"used=1&reset_at=soon":      "must be a time",
		"used=1&plan=gold":          "it has pro",
		"used=1&request_quota=many": "request_quota: ",
	} {
		a.want(400, put+query, "", want)
	}
	a.want(400, "PUT /v1/keys?limit=log&key=a&used=1", "", "use fixed_window, anchored_window or token_bucket")
	a.want(400, "PUT /v1/keys?limit=quota&key=&used=1", "", "empty")
	a.want(404, "PUT /v1/keys?limit=no&key=a&used=1", "", "unknown-limit")
}

func TestAnImportDoesNotUndoAChangeOfTheQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{})
		a.want(201, "PUT /v1/limits/q", `{"rate":"100/d","plans":{"pro":{"rate":"1000/d"}}}`, "")
		for key, c := range map[string]struct{ take, row, want string }{
			"default":   {``, ``, `"used":50,"burst":500`},
			"upgraded":  {`,"rate":"9000/d"`, ``, `"used":50,"burst":9000`},
			"now-plan":  {`,"plan":"pro"`, ``, `"used":50,"burst":1000`},
			"same-plan": {`,"plan":"pro"`, `&plan=pro`, `"used":50,"burst":500`},
			"new-plan":  {`,"rate":"9000/d"`, `&plan=pro`, `"used":50,"burst":500`},
		} {
			a.want(200, "POST /v1/take", `{"limit":"q","key":"`+key+`"`+c.take+`}`, "")
			a.want(200, "PUT /v1/keys?limit=q&used=50&request_quota=500/d&key="+key+c.row, "", c.want)
		}
	})
}

// A key keeps its quota when its limit changes, so an export may have one that does not fit the limit.
func TestAnImportIgnoresAQuotaThatNoLongerFits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{})
		a.want(201, "PUT /v1/limits/q", `{"algorithm":"fixed_window","rate":"100/d","plans":{"pro":{"rate":"900/d"}}}`, "")
		const put = "PUT /v1/keys?limit=q&used=50"
		a.want(200, put+"&key=burst&request_quota=500/d,burst=70", "", `"used":50,"burst":100,"quota_ignored":true}`)
		a.want(200, put+"&key=period&request_quota=500/h&plan=pro", "", `"used":50,"burst":900,"quota_ignored":true}`)
		a.want(200, put+"&key=fits&request_quota=500/d", "", `"used":50,"burst":500}`)
	})
}

func TestABatchOfKeysStopsBeforeARowThatFails(t *testing.T) {
	a := newAPI(t, Config{})
	a.want(201, "PUT /v1/limits/quota", `{"rate":"100/d","plans":{"pro":{"rate":"1000/d"}}}`, "")
	const put, bad = "PUT /v1/keys/batch", `{"key":"c","used":1,"plan":"gold"}`
	rows := func(list string) string { return `{"limit":"quota","rows":[` + list + `]}` }
	a.want(200, put, rows(`{"key":["a",""],"used":500,"plan":"pro"},{"key":"b","used":1,`+
		`"reset_at":"2001-01-01T00:00:00Z"},`+bad+`,{"key":"d","used":1}`),
		`{"results":[{"expired":false,"raised":true,"short":false,"plan_changed":true,"used":500,"burst":1000},`+
			`{"expired":true,"raised":false,"short":false,"plan_changed":false,"used":0,"burst":0}]}`)
	a.want(200, "GET /v1/peek?limit=quota&key=a&key=", "", `"spent":500`)
	a.want(200, "GET /v1/peek?limit=quota&key=d", "", `"spent":0`)
	for list, want := range map[string]string{
		bad:                                      "it has pro",
		``:                                       "send 1 to 1000",
		`{"key":"a"}`:                            "used",
		`{"key":"a","used":-1}`:                  "rows[0].used",
		`{"key":"","used":1}`:                    "empty",
		`{"key":[],"used":1}`:                    "empty",
		`{"key":"a","used":1,"reset_at":"soon"}`: "rows[0].reset_at",
	} {
		a.want(400, put, rows(list), want)
	}
	a.want(404, put, `{"limit":"no","rows":[{"key":"a","used":1}]}`, "unknown-limit")
}
