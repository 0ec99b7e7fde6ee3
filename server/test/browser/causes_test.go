package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/middleware"
)

// underATotal has a parent that has allowed 10 requests of three tenants, and denied 50.
func underATotal(t *testing.T) *servedCluster {
	s := serveCluster(t, nil, "n1")
	s.define(jatah.Limit{Name: "total", Rate: jatah.PerHour(10)},
		jatah.Limit{Name: "tenant", Rate: jatah.PerHour(1000), Parent: "total"})
	for i := range 60 {
		s.take("tenant", fmt.Sprint("tenant-", i%3), 1)
	}
	return s
}

func TestABlockOfAParentSaysThatAllKeysShareIt(t *testing.T) {
	s := underATotal(t)
	h := hand{open(t, s, 1280, "light"), true}
	h.says("#denials tr:first-child", "totalshared by all keys")
	h.until(shown("#denials .shared") + " === 1")
	h.activate("#denials a")
	h.says(".explanation li", "All keys of the limits under total share this total")
	h.activate(".explanation .block")
	h.says("#change-shared", "All keys of the limits under total share it")
	h.reads("#change-submit", "Block all keys")
	h.fill("#change-note", "a mistake"+kb.Enter)
	h.says("#explain-status .warning", "This blocks all keys of the limits under total")

	h.run(chromedp.Navigate(s.url + "?key=tenant-1"))
	h.says(".explanation li", "The parent limit total is blocked")
	h.says(".explanation li", "a mistake")
	h.activate(".explanation .block")
	h.reads("#change-submit", "Block")
	h.until(shown("#change-shared") + " === 0")
	h.clean()
}

func TestAUsedUpParentDeniesOnlyKeysThatExist(t *testing.T) {
	s := underATotal(t)
	x := open(t, s, 1280, "light")
	for _, query := range []string{"?key=nobody", "?key=nobody&in=tenant"} {
		x.run(chromedp.Navigate(s.url + query))
		x.says(".explanation", "nobody in tenantnot in useThe key is not in use. A request would be denied by the parent")
		x.until(`!/denied now/i.test(document.querySelector("#explain").innerText)`)
	}
	x.run(chromedp.Navigate(s.url + "?key=tenant-1"))
	x.says(".explanation", "tenant-1 in tenantdenied nowDenied now by the parent")
	x.clean()
}

func TestALimitCountsTheDenialsOfItsParent(t *testing.T) {
	s := underATotal(t)
	x := open(t, s, 1280, "light")
	x.run(chromedp.Navigate(s.url + "?limit=tenant"))
	x.says("#definition", "parent total")
	x.says("#definition", "10 allowed and 50 denied since the start")
	s.use(0, "tenant", "tenant-1", 20)
	x.says(`[data-key="tenant"] .part`, "100")
	x.until(`parseFloat(document.querySelector('[data-key="tenant"] td.denied').textContent) > 0`)
	x.says("#sources", "denied by a parent")
	x.until(`!document.querySelector("#sources").textContent.includes("idle")`)
	x.clean()
}

func TestAnInlineLimitOfAnotherNode(t *testing.T) {
	s := serveCluster(t, nil, "n1", "n2")
	s.define(jatah.Limit{Name: "api", Rate: jatah.PerHour(5)})
	n2 := httpapi.New(s.nodes[1], httpapi.Config{Logger: quiet})
	for range 20 {
		r := httptest.NewRequest("POST", "http://localhost/v1/take", strings.NewReader(`{"limit":"7/h","key":"solo"}`))
		r.Header.Set("Content-Type", "application/json")
		n2.ServeHTTP(httptest.NewRecorder(), r)
	}
	s.take("api", "solo", 1)
	h := hand{open(t, s, 1280, "light"), false}
	h.fill("#key-query", "solo"+kb.Enter)
	h.says(".explanation h3", "solo in 7/hdenied now")
	h.says(".explanation .gauge", "7 of 7 used")
	h.until(shown(".explanation") + " === 2")
	h.keys("#explain-limit", "7")
	h.until(`new URLSearchParams(location.search).get("in") === "7/h" && ` + shown(".explanation") + " === 1")
	h.says(".explanation h3", "solo in 7/hdenied now")

	h.run(chromedp.Navigate(s.url + "?find=7/h&limit=7/h"))
	h.until(shown("#limits-rows tr") + " === 1")
	h.says("#limits-rows .name", "(inline)")
	h.says("#keys", "solo13")
	h.clean()
}

func TestInlineLimitsCountTheKeysOfAllOwners(t *testing.T) {
	for _, names := range [][]string{{"n1"}, {"n1", "n2", "n3"}} {
		s := serveCluster(t, nil, names...)
		for i := range 12 {
			s.takeInline("7/d", fmt.Sprint("user-", i), 1)
		}
		x := open(t, s, 1280, "light")
		x.reads(`[data-key="(inline)"] .keys`, "12")
		x.clean()
	}
}

func TestABanIsOnlyOnTheCardOfItsLimit(t *testing.T) {
	s := serveCluster(t, nil, "n1")
	s.define(jatah.Limit{Name: "login", Rate: jatah.PerDay(1)}, jatah.Limit{Name: "api", Rate: jatah.PerDay(100)})
	byIP := func(name string) []middleware.RuleLimit {
		l, _ := s.nodes[0].Lookup(name)
		return []middleware.RuleLimit{{Limiter: l, Key: middleware.ByIP}}
	}
	rules, err := middleware.New(s.nodes[0], middleware.Config{Rules: []middleware.Rule{
		{Name: "sign-in", When: middleware.Path("/login"), Limits: byIP("login"),
			Ban: &middleware.Ban{After: 1, Base: 48 * time.Hour}},
		{Name: "rest", Limits: byIP("api")},
	}})
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/login", "/login", "/login", "/"} {
		rules.Middleware(http.NotFoundHandler()).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", path, nil))
	}
	x := open(t, s, 1280, "light")
	x.run(chromedp.Navigate(s.url + "?key=192.0.2.1"))
	x.says(".explanation:first-child", `in logindenied nowBanned from the requests of the rule "sign-in"`)
	x.says(".explanation:last-child", "in apiallowed nowThe next request passes.")

	// The card has the ban's end, and lifts it.
	x.until(`(end => Math.abs(new Date(end) - Date.now() - 48 * 3600e3) < 600e3)(
		document.querySelector(".verdict").textContent.match(/until (.* UTC)/)[1])`)
	x.says("#explain-note", "“Lift ban” on the key's card ends it.")
	x.until(`(t => t.startsWith("The rule ") && !t.includes("/v1/"))(document.querySelector("#explain-note").textContent)`)
	x.until(shown(".lift") + " === 1")
	x.reportPicture("ban")
	x.click(".explanation:first-child .lift")
	x.click("#change-submit")
	x.says("#explain-status", "Lifted the ban of 192.0.2.1 by the rule sign-in.")
	x.until(shown(".lift") + ` === 0 && !document.querySelector("#explain-note").textContent.includes("bans the key")`)
	x.clean()
}
