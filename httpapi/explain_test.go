package httpapi

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
)

func (a *api) explain(query string) (b bodies.Explanations) {
	a.t.Helper()
	return bodyAs[bodies.Explanations](a.t, a.want(200, "GET /v1/explain"+query, "", `"explanations":[`), 200)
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
			t.Fatalf("got %+v, want 2 explanations", b)
		}
		blocked, denied := b.Explanations[0], b.Explanations[1]
		expect.Equal(t, "Blocked", blocked.Blocked, true)
		expect.Equal(t, "note", blocked.Block.Note, "fraud")
		expect.Equal(t, "wait of the block", blocked.RetryAfter.Duration, client.Never)
		expect.Equal(t, "Denials", denied.Denials, 1)
		expect.Equal(t, "LastDenied", denied.LastDenied.Equal(time.Now()), true)
		expect.Equal(t, "wait of the denial", denied.RetryAfter.Duration, time.Hour)
		if b := a.explain("?key=acme&key=ann&limit=api"); len(b.Explanations) != 1 || !b.Explanations[0].InUse {
			t.Errorf("got %+v, want one key in use", b)
		}
		for query, status := range map[string]int{"": 400, "?key=": 400, "?key=a&plan=b": 400, "?key=a&limit=b": 404} {
			testhttp.Want(t, query, a.call("GET", "/v1/explain"+query, ""), status)
		}
	})
}

func TestExplainAndResetNameABan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{}, perHour("api", 2))
		a.setRuleSet(banning(a))
		a.exhaust("bob")
		for key, banned := range map[string]bool{"bob": true, "bo": false} {
			if text := a.explain("?key=" + key).Text; strings.Contains(text[0], `rule "login"`) != banned {
				t.Errorf("%s: got %q, want a ban named: %v", key, text, banned)
			}
		}
		a.want(200, "DELETE /v1/keys?limit=api&key=bob&key=x", "", "bans")
	})
}

func TestABanReplacesTheOutlookOfItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{}, perHour("api", 2))
		a.setRuleSet(banning(a))
		a.exhaust("bob")
		text := func() string { return strings.Join(a.explain("?key=bob").Explanations[0].Text, " ") }
		expect.Equal(t, "the limit waits longer", strings.Contains(text(), "passes in"), true)
		a.want(200, "DELETE /v1/keys?limit=api&key=bob&key=x", "")
		if got := text(); strings.Contains(got, "passes") || !strings.Contains(got, "Last denied") {
			t.Errorf("got %q, want the ban in place of the outlook, and the other sentences", got)
		}
	})
}

func TestABanCoversOnlyItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{}, perHour("api", 2), perHour("other", 2))
		a.setRuleSet(banning(a))
		a.exhaust("bob")
		a.take(`{"limit":"other","key":["bob","x"]}`)
		verdicts := map[string]string{}
		for _, e := range a.explain("?key=bob").Explanations {
			verdicts[e.Limit] = e.Verdict
			expect.Equal(t, e.Limit+" names the rule", strings.Contains(e.Text[0], `rule "login"`), e.Limit == "api")
		}
		expect.Equal(t, "verdicts", verdicts, map[string]string{"api": "denied", "other": "allowed"})
	})
}
