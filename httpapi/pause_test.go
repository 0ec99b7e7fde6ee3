package httpapi

import (
	"testing"
	"testing/synctest"

	"github.com/jatah-io/jatah"
)

func TestPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{}, perMinute("api", 600, 1), jatah.Limit{Name: "daily", Rate: jatah.PerDay(1000)})
		for body, field := range map[string]string{
			`{"limit":"api","key":"k"}`:                                           "for_ms",
			`{"limit":"api","key":"k","for_ms":-1}`:                               "for_ms",
			`{"limit":"api","key":"k","for_ms":"30s"}`:                            "for_ms",
			`{"limit":"api","key":"","for_ms":1}`:                                 "key",
			`{"limit":"api","key":"k","for_ms":1,"cost":1}`:                       "cost",
			`{"limit":"daily","key":"k","for_ms":1}`:                              "limit",
			`{"limit":"api","key":"k","for_ms":1,"rate":"1000/day","burst":1000}`: "limit",
		} {
			a.want(400, "POST /v1/pause", body, `"field":"`+field+`"`)
		}
		a.want(404, "POST /v1/pause", `{"limit":"none","key":"k","for_ms":1}`, "unknown-limit")
		a.want(200, "POST /v1/take", `{"limit":"api","key":"k"}`)
		a.want(200, "POST /v1/pause", `{"limit":"api","key":"k","for_ms":30000}`, `{"paused":true}`)
		a.want(429, "POST /v1/take", `{"limit":"api","key":"k"}`, `"retry_after_ms":30000`)
	})
}
