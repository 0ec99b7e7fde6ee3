package httpapi

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

const putBatch = "PUT /v1/overrides/batch"

// timeOfChange matches the field at, which only tells the overrides of a key apart.
var timeOfChange = regexp.MustCompile(`"at":"[^"]*"`)

func TestABatchOfOverridesDoesWhatSingleCallsDo(t *testing.T) {
	var list []string
	for _, fields := range []string{
		`"api","key":"ada","rate":"9/h"`, `"api","key":"ada","rate":"90/h","for":"1h"`,
		`"api","key":"ada","rate":"80/h","for":"1h"`, `"api","key":"ada","block":true`,
		`"api","key":"bob","plan":"pro","for":"1h"`, `"api","key":"bob","rate":"7/h"`,
		`"api","prefix":"user:","rate":"1/h"`, `"api","key":"203.0.113.9/24","block":true`,
		`"edge","key":"::ffff:203.0.113.9","block":true`, `"edge","key":["2001:DB8:0:1::7","x"],"rate":"1/h"`,
		`"edge","key":"198.51.100.1/32","rate":"1/h"`, `"edge","key":"2001:db8::9","rate":"1/h"`,
		`"api","key":"2001:db8::1","rate":"1/h"`, `"api","key":"2001:db8::2","rate":"1/h"`,
		`"edge","key":"2001:db8:1::/64","block":true`, `"api","key":"cy","plan":"gold"`, `"gone","key":"cy","block":true`,
		`"api","key":"cy","rate":"fast"`, `"api","key":"cy","block":true,"for":"window"`, `"api","key":"cy"`,
	} {
		list = append(list, `{"limit":`+fields+"}")
	}
	listed := func(a *api) string {
		return timeOfChange.ReplaceAllString(a.want(200, "GET /v1/overrides", "").Body.String(), "")
	}
	var want []string
	var wantList string
	synctest.Test(t, func(t *testing.T) {
		a := newOnCallAPI(t)
		for _, o := range list {
			w := a.call("PUT", "/v1/overrides", o)
			result, ok := map[int]string{200: bodies.Replaced, 201: bodies.Added}[w.Code]
			if !ok {
				result = bodies.Rejected + strings.TrimSpace(w.Body.String())
			}
			want = append(want, result)
		}
		wantList = listed(a)
	})
	synctest.Test(t, func(t *testing.T) {
		a := newOnCallAPI(t)
		for _, c := range []struct{ dryRun, list string }{{"true", listed(a)}, {"false", wantList}} {
			w := a.want(200, putBatch, `{"dry_run":`+c.dryRun+`,"overrides":[`+strings.Join(list, ",")+"]}")
			var answer bodies.OverridesSet
			if err := json.Unmarshal(w.Body.Bytes(), &answer); err != nil || len(answer.Results) != len(list) {
				t.Fatalf("got %s, %v", w.Body, err)
			}
			for i, done := range answer.Results {
				expect.Equal(t, list[i], done.Result+string(done.Error), want[i])
			}
			expect.Equal(t, "overrides after dry_run "+c.dryRun, listed(a), c.list)
		}
	})
}

func TestABatchOfOverridesNamesWhatItLeftAloneOrRewrote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newOnCallAPI(t)
		const rule = `{"overrides":[{"limit":"edge","key":"2001:db8::7","rate":"9/h"}]}`
		a.want(200, putBatch, rule, `"added","normalized":{"limit":"edge","key":"2001:db8::/56","rate":"9/h"}}`)
		a.want(200, putBatch, rule, `"unchanged"`)
		a.want(200, putBatch, strings.Replace(rule, "edge", "idle", 1), `"as_written":true`)
		a.want(201, "PUT /v1/overrides", `{"limit":"api","key":"ada","rate":"90/h","for":"1h"}`)
		for _, c := range []struct{ rate, result string }{{"7/h", bodies.Added}, {"8/h", bodies.Replaced}} {
			a.want(200, putBatch, `{"keep_timed":true,"overrides":[{"limit":"api","key":"ada","rate":"`+c.rate+`"}]}`, c.result)
			a.want(200, "GET /v1/overrides", "", `"90/h"`, c.rate)
		}
		for body, want := range map[string]string{
			`{}`:                             "must be a list",
			`{"overrides":[],"dry_run":"1"}`: "true or false",
			`{"overrides":[],"dryrun":true}`: "unknown",
			`{"overrides":[` + strings.Repeat("{},", bodies.MaxOverridesPerCall) + `{}]}`: "at most 500",
		} {
			a.want(400, putBatch, body, want)
		}
	})
}
