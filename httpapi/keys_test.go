package httpapi

import (
	"encoding/json"
	"net/url"
	"reflect"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/client"
)

func TestKeysComeInPagesAndCanBeNamedAgain(t *testing.T) {
	a := newAPI(t, Config{}, perMinute("api", 1, 10))
	for _, key := range []string{`"b"`, `["org","u"]`, "\"c\xff\""} {
		a.take(`{"limit":"api","cost":4,"key":` + key + `}`)
	}
	var got [][]string
	for cursor := ""; len(got) == 0 || cursor != ""; {
		var page client.KeyPage
		w := a.call("GET", "/v1/keys?limit=api&count=1&cursor="+cursor, "")
		if err := json.Unmarshal(w.Body.Bytes(), &page); err != nil || len(page.Keys) != 1 || page.Missing == nil {
			t.Fatalf("%d %s", w.Code, w.Body)
		}
		k := page.Keys[0]
		if k.Used != 4 || k.Remaining != 6 || k.Burst != 10 || k.ResetAfter.Duration <= 0 || k.ResetAt.IsZero() {
			t.Errorf("%s", w.Body)
		}
		got = append(got, k.Key)
		cursor = page.Next
		a.call("DELETE", "/v1/keys?limit=api&"+url.Values{"key": k.Key}.Encode(), "")
	}
	if want := [][]string{{"org", "u"}, {"b"}, {"c\xff"}}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if w := a.call("GET", "/v1/keys?limit=api", ""); !strings.Contains(w.Body.String(), `"keys":[],"next":""`) {
		t.Errorf("after a reset of each listed key: %s", w.Body)
	}
}

func TestKeysOfAnInlineLimit(t *testing.T) {
	a := newAPI(t, Config{})
	a.take(`{"limit":"5/h,burst=3","key":"u"}`)
	if w := a.call("GET", "/v1/keys?limit=5/hour,burst=3", ""); !strings.Contains(w.Body.String(), `"key":"u"`) {
		t.Errorf("%d %s", w.Code, w.Body)
	}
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
