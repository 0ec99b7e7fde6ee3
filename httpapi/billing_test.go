package httpapi

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const billedOn31 = `"rate":"1000/month","algorithm":"fixed_window","calendar":"month","billing_day":31`

func TestBillingDay31InHeadersAndBodies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * 3600
		time.Sleep(time.Until(time.Date(2000, 2, 28, 23, 59, 0, 0, time.UTC)))
		a := newAPI(t, Config{})
		a.want(201, "PUT /v1/limits/x", `{`+billedOn31+`,"plans":{"late":{"billing_day":25}},`+
			`"overrides":[{"key":"v","billing_day":3}]}`)
		a.want(200, "GET /v1/limits/x", "", `"billing_day":31`, `"billing_day":25`, `{"key":"v","billing_day":3}`)
		inline := `{"limit":"1000/month,algorithm=fixed_window,calendar=month,billing_day=31","key":"u","cost":1000}`
		for _, left := range []int{60, 31 * day} { // until 29 February, and then until 31 March
			a.want(200, "POST /v1/take", inline, fmt.Sprintf(`"reset_after_ms":%d000,`, left))
			a.want(200, "POST /v1/take", `{"limit":"x","key":"u","cost":1000}`)
			w := a.take(takeX)
			heads := fmt.Sprintf(`"x";r=0;t=%d | "x";q=1000;w=%d | 1000 0 %[1]d | %[1]d`, left, 30*day)
			if w.Code != 429 || allHeads(w) != heads {
				t.Errorf("%d with %s, want %s", w.Code, allHeads(w), heads)
			}
			time.Sleep(time.Minute)
		}

		a.want(201, "PUT /v1/overrides", `{"limit":"x","key":"u","billing_day":1}`, `"billing_day":1`)
		a.want(429, "POST /v1/take", takeX, fmt.Sprintf(`"retry_after_ms":%d000,`, 31*day-60)) // the month keeps its end
		a.want(200, "PUT /v1/overrides", `{"limit":"x","key":"u","rate":"2000/month"}`)
		a.want(200, "GET /v1/explain?limit=x&key=u", "", "2000/month, billing day 1, from an override")
		a.want(200, "POST /v1/take", `{"limit":"x","key":"w","plan":"late"}`)
		a.want(201, "PUT /v1/overrides", `{"limit":"x","key":"w","rate":"2000/month"}`)
		a.want(200, "GET /v1/explain?limit=x&key=w", "", "2000/month, billing day 25, from an override")

		a.want(400, "PUT /v1/overrides", `{"limit":"x","key":"u","billing_day":32}`, "billing_day", "31")
		a.want(400, "PUT /v1/limits/y", `{"rate":"5/s","billing_day":2}`, "billing_day")
	})
}

func TestARaiseLastsUntilTheKeysWindowEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{})
		a.want(201, "PUT /v1/limits/x", `{`+billedOn31+`,"timezone":"Asia/Jakarta","plans":{"late":{"billing_day":25}}}`)
		for _, key := range []string{"late", "moved"} {
			a.want(200, "POST /v1/take", `{"limit":"x","key":"`+key+`","plan":"late"}`)
		}
		for _, key := range []string{"moved", "own"} {
			a.want(201, "PUT /v1/overrides", `{"limit":"x","key":"`+key+`","billing_day":9}`)
		}
		for _, c := range []struct {
			target string
			day    int
			warns  bool
		}{
			{`"key":"unused"`, 31, false},
			{`"prefix":"p"`, 31, false},
			{`"key":"late"`, 25, false},
			{`"key":"moved"`, 25, true}, // the open month keeps its end
			{`"key":"own"`, 9, true},
		} {
			w := a.call("PUT", "/v1/overrides", `{"limit":"x",`+c.target+`,"rate":"2000/month","for":"window"}`)
			got, want := w.Body.String(), fmt.Sprintf(`"until":"2000-01-%02dT17:00:00Z"`, c.day-1)
			if !strings.Contains(got, want) || strings.Contains(got, "debt") {
				t.Errorf("got %s, want %s and no debt", got, want)
			}
			if strings.Contains(got, "billing day 9) is not restored") != c.warns {
				t.Errorf("got %s, want a warning about the billing day: %t", got, c.warns)
			}
		}
	})
}
