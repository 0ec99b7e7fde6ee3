package httpapi

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/client"
)

func (a *api) explain(query string) (b client.Explanations) {
	a.t.Helper()
	w := a.call("GET", "/v1/explain"+query, "")
	if err := json.Unmarshal(w.Body.Bytes(), &b); err != nil || w.Code != 200 || b.Explanations == nil {
		a.t.Fatalf("%d %v %s", w.Code, err, w.Body)
	}
	return b
}

func TestExplain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{}, perHour("api", 2), perHour("other", 2))
		for range 3 {
			a.take(`{"limit":"api","key":["acme","ann"]}`)
		}
		a.call("PUT", "/v1/overrides", `{"limit":"other","key":"ann","block":true,"note":"fraud"}`)
		b := a.explain("?key=ann")
		if len(b.Explanations) != 2 {
			t.Fatalf("%+v", b)
		}
		if e := b.Explanations[0]; !e.Blocked || e.Block.Note != "fraud" || e.RetryAfter.Duration != client.Never {
			t.Errorf("%+v", e)
		}
		if e := b.Explanations[1]; e.Denials != 1 || !e.LastDenied.Equal(time.Now()) || e.RetryAfter.Hours() != 1 {
			t.Errorf("%+v", e)
		}
		if b := a.explain("?key=acme&key=ann&limit=api"); len(b.Explanations) != 1 || !b.Explanations[0].InUse {
			t.Errorf("%+v", b)
		}
		for query, status := range map[string]int{"": 400, "?key=": 400, "?key=a&plan=b": 400, "?key=a&limit=b": 404} {
			if w := a.call("GET", "/v1/explain"+query, ""); w.Code != status {
				t.Errorf("%q: %d %s", query, w.Code, w.Body)
			}
		}
	})
}

func TestExplainNamesABan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{}, perHour("api", 2))
		a.setRuleSet(banning)
		a.exhaust("bob")
		for key, banned := range map[string]bool{"bob": true, "bo": false} {
			if text := a.explain("?key=" + key).Text; strings.Contains(text[0], `rule "login"`) != banned {
				t.Errorf("%s: %q", key, text)
			}
		}
	})
}
