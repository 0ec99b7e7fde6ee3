package httpapi

import (
	"net/url"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestKeysComeInPagesAndCanBeNamedAgain(t *testing.T) {
	a := newAPI(t, Config{}, perMinute("api", 1, 10))
	for _, key := range []string{`"b"`, `["org","u"]`, "\"c\xff\""} {
		a.take(`{"limit":"api","cost":4,"key":` + key + `}`)
	}
	var got [][]string
	for cursor := ""; len(got) == 0 || cursor != ""; {
		w := a.want(200, "GET /v1/keys?limit=api&count=1&cursor="+cursor, "",
			`"missing":[]`, `"used":4,`, `"remaining":6,`, `"burst":10,`)
		page := bodyAs[bodies.KeyPage](t, w, 200)
		page.RestoreKeys()
		if len(page.Keys) != 1 {
			t.Fatalf("got %s, want one key", w.Body)
		}
		k := page.Keys[0]
		if k.ResetAfter.Duration <= 0 || k.ResetAt.IsZero() {
			t.Errorf("got %s, want a reset in the future", w.Body)
		}
		got = append(got, k.Key)
		cursor = page.Next
		a.call("DELETE", "/v1/keys?limit=api&"+url.Values{"key": k.Key}.Encode(), "")
	}
	expect.Equal(t, "keys", got, [][]string{{"org", "u"}, {"b"}, {"c\xff"}})
	a.want(200, "GET /v1/keys?limit=api", "", `"keys":[],"next":""`)
}

func TestKeysOfAnInlineLimit(t *testing.T) {
	a := newAPI(t, Config{})
	a.take(`{"limit":"5/h,burst=3","key":"u"}`)
	a.want(200, "GET /v1/keys?limit=5/hour,burst=3", "", `"key":"u"`)
}

func TestKeysRejectsBadQueries(t *testing.T) {
	a := newAPI(t, Config{}, perMinute("api", 1, 10))
	long := "limit=api&contains=" + strings.Repeat("x", 1025)
	for query, field := range map[string]string{
		"": "limit", "limit=api&count=0": "count", "limit=api&count=10001": "count",
		"limit=api&cursor=AAAAAAAA": "cursor", "limit=api&key=u": "key", long: "contains",
		"limit=api&above=0.8": "above", "limit=api&above=80&cursor=A": "above",
	} {
		wantProblem(t, a.call("GET", "/v1/keys?"+query, ""), 400, "bad-query", field, field)
	}
	wantProblem(t, a.call("GET", "/v1/keys?limit=no", ""), 404, "unknown-limit", "limit", `"no"`)
}
