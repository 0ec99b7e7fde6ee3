package httpapi

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const calendarMonth = `"rate":"1000/month","algorithm":"fixed_window","calendar":"month"`

func TestACalendarMonthInHeadersAndBodies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * 3600
		time.Sleep(time.Until(time.Date(2000, 2, 29, 23, 59, 0, 0, time.UTC)))
		a := newAPI(t, Config{})
		a.want(201, "PUT /v1/limits/x", `{`+calendarMonth+`}`)
		a.want(200, "GET /v1/limits/x", "", `"calendar":"month"`)
		inline := `{"limit":"1000/month,algorithm=fixed_window,calendar=month","key":"u","cost":1000}`
		for _, left := range []int{60, 31 * day} { // until 1 March, and then until 1 April
			a.want(200, "POST /v1/take", inline, fmt.Sprintf(`"reset_after_ms":%d000,`, left))
			a.want(200, "POST /v1/take", `{"limit":"x","key":"u","cost":1000}`)
			w := a.take(takeX)
			heads := fmt.Sprintf(`"x";r=0;t=%d | "x";q=1000;w=%d | 1000 0 %[1]d | %[1]d`, left, 30*day)
			if w.Code != 429 || allHeads(w) != heads {
				t.Errorf("%d with %s, want %s", w.Code, allHeads(w), heads)
			}
			time.Sleep(time.Minute)
		}

		a.want(429, "POST /v1/take", takeX, fmt.Sprintf(`"retry_after_ms":%d000,`, 31*day-60))
		a.want(201, "PUT /v1/overrides", `{"limit":"x","key":"u","rate":"2000/month"}`)
		a.want(200, "GET /v1/explain?limit=x&key=u", "", "2000/month, from an override")
	})
}

func TestARaiseLastsUntilTheWindowEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{})
		a.want(201, "PUT /v1/limits/x", `{`+calendarMonth+`,"timezone":"Asia/Jakarta"}`)
		a.want(200, "POST /v1/take", `{"limit":"x","key":"used"}`)
		a.want(201, "PUT /v1/overrides", `{"limit":"x","key":"contract","rate":"1500/month"}`)
		for target, remains := range map[string]bool{
			`"key":"unused"`: false, `"prefix":"p"`: false, `"key":"used"`: false, `"key":"contract"`: true,
		} {
			w := a.call("PUT", "/v1/overrides", `{"limit":"x",`+target+`,"rate":"2000/month","for":"window"}`)
			got, want := w.Body.String(), `"until":"2000-01-31T17:00:00Z"`
			if !strings.Contains(got, want) || strings.Contains(got, "debt") {
				t.Errorf("got %s, want %s and no debt", got, want)
			}
			if strings.Contains(got, `"remains":{"limit":"x","key":"contract","rate":"1500/month"`) != remains {
				t.Errorf("got %s, want the contract to remain: %t", got, remains)
			}
		}
	})
}
