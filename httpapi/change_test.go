package httpapi

import (
	"testing"
	"testing/synctest"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// Keys keep their usage when their limit changes. Every answer describes the current limit.
func TestAnswersSpeakOfTheChangedLimit(t *testing.T) {
	for _, mode := range []jatah.Mode{jatah.Auto, jatah.Strict, jatah.Split} {
		synctest.Test(t, func(t *testing.T) {
			a := newAPI(t, Config{})
			for _, step := range []struct {
				burst     int64
				policy    string
				limit     string
				remaining string
			}{
				{100, `"api";q=100;w=60`, "100", "99"},
				{10, `"api";q=10;w=60`, "10", "8"},
				{1000, `"api";q=1000;w=60`, "1000", "997"},
			} {
				l := perMinute("api", step.burst, step.burst)
				l.Mode = mode
				testnode.Limit(t, a.node, l)
				testhttp.WantHeaders(t, mode, a.take(`{"limit":"api","key":"u"}`),
					"RateLimit-Policy", step.policy, "X-RateLimit-Limit", step.limit, "X-RateLimit-Remaining", step.remaining)
				a.want(200, "GET /v1/peek?limit=api&key=u", "", `"burst":`+step.limit+`,"remaining":`+step.remaining+`,`)
			}
		})
	}
}
