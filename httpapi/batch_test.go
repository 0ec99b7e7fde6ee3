package httpapi

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestABatchListsTheHeadersThatEachTakeWouldSend(t *testing.T) {
	takes := []string{
		`{"limit":"api","key":"u"}`,
		`{"limit":"api","key":"u"}`,          // denied
		`{"limit":"api","key":"u","cost":2}`, // never passes
		`{"limit":"5/min,burst=2","key":"u"}`,
		`{"limit":"nope","key":"u"}`,
		`{"limit":"api","key":""}`,
	}
	for _, cfg := range []Config{{}, {Legacy: true, ResetEpoch: true}, {OmitRateLimit: true, OmitXRateLimit: true}} {
		synctest.Test(t, func(t *testing.T) {
			alone, batched := newAPI(t, cfg, perMinute("api", 1, 1)), newAPI(t, cfg, perMinute("api", 1, 1))
			for _, take := range takes {
				want := alone.take(take).Header()
				want.Del("Content-Type")
				want.Del("Content-Length")
				w := batched.call("POST", "/v1/batch", `{"takes":[`+take+`],"headers":true}`)
				got := http.Header{}
				type result struct{ Headers map[string]string }
				for name, value := range bodyAs[struct{ Results []result }](t, w, 200).Results[0].Headers {
					got.Set(name, value)
				}
				expect.Equal(t, fmt.Sprintf("headers of %s with %+v", take, cfg.fields()), got, want)
			}
		})
	}
}

func TestAnUnavailableTakeOfABatchListsRetryAfter(t *testing.T) {
	a := newAPI(t, Config{}, perMinute("api", 1, 1))
	if err := a.node.Close(); err != nil {
		t.Fatal(err)
	}
	a.want(200, "POST /v1/batch", `{"headers":true,"takes":[{"limit":"api","key":"u"}]}`,
		`"status":503`, `},"headers":{"Retry-After":"1"}}]}`)
}

func TestOnlyABatchAcceptsHeaders(t *testing.T) {
	a := newAPI(t, Config{}, perMinute("api", 1, 1))
	const takes = `{"takes":[{"limit":"api","key":"u"}],`
	a.want(200, "POST /v1/batch", takes+`"headers":false}`, `"source":"local"}]}`)
	a.want(400, "POST /v1/batch", takes+`"headers":"true"}`, `"field":"headers"`)
	a.want(400, "POST /v1/take-all", takes+`"headers":true}`, `"field":"headers"`)
}
