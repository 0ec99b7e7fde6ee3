package browser

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/jatah-io/jatah"
)

// denyingCluster has a busy limit that denies nobody, a dry run, and a limit that has denied mallory at another node.
func denyingCluster(t *testing.T) *servedCluster {
	s := serveCluster(t, nil, "n1", "n2")
	s.define(
		jatah.Limit{Name: "api", Rate: jatah.PerSecond(100000), Fallback: jatah.FallbackAllow},
		jatah.Limit{Name: "login", Rate: jatah.PerDay(1)},
		jatah.Limit{Name: "trial", Rate: jatah.PerDay(1), DryRun: true},
	)
	for _, use := range [][2]string{{"login", "mallory"}, {"trial", "bob"}, {"api", "ada"}} {
		l, _ := s.nodes[1].Lookup(use[0])
		for range 20 {
			l.Take(t.Context(), use[1], 1)
		}
	}
	s.use(0, "api", "ada", 50)
	s.use(1, "login", "mallory", 10)
	return s
}

func TestTheFirstScreenShowsWhoIsDeniedInTheCluster(t *testing.T) {
	s := denyingCluster(t)
	x := open(t, s, 1280, "light")
	x.says(".tile.allowed", "whole cluster")
	x.says(".tile.denied", "of all decisions")
	x.says("#denials tr:first-child", "mallorylogin")
	x.says("#limits-rows tr:first-child", "login")
	x.until(`document.querySelectorAll("#denials tr").length === 1`) // The dry run denies nobody.
	x.until(`document.querySelector("#denials").getBoundingClientRect().bottom < innerHeight`)
	x.click("#denials .pick")
	x.says("#keys", "mallory")
	x.says("#keys-count", "Denials")

	// All panels agree even while the rate jumps. Only login denies, and only at n2.
	s.use(1, "login", "mallory", 200)
	x.until(`(window.rates = [".tile.denied .value", '[data-key="login"] td.denied', '[data-key="n2"] td.denied']
		.map(s => parseFloat(document.querySelector(s).textContent))).every(r => r > 20)`)
	if !js[bool](x, "new Set(rates).size === 1") {
		t.Errorf("the same denials have the rates %v", js[[]float64](x, "rates"))
	}
	x.until(`document.querySelector("#denials .n").textContent === document.querySelector("#keys .n").textContent`)
	x.clean()
}

func TestALimitShowsThePartThatWaited(t *testing.T) {
	s := serveCluster(t, nil, "n1", "n2")
	s.define(
		jatah.Limit{Name: "alone", Rate: jatah.PerSecond(1000), Mode: jatah.Split},
		jatah.Limit{Name: "strict", Rate: jatah.PerSecond(1000), Mode: jatah.Strict},
		jatah.Limit{Name: "idle", Rate: jatah.PerSecond(1000)},
	)
	for i := range s.nodes {
		s.use(i, "alone", "ada", 50)
		s.use(i, "strict", "ada", 50) // One of the two nodes owns the key, so half of the decisions wait.
	}
	x := open(t, s, 1280, "light")
	x.run(chromedp.Navigate(s.url + "?sort=-waited"))
	x.says(`[aria-sort="descending"]`, "Waited")
	x.says("#limits-rows tr:first-child", "strict")
	x.until(`Math.abs(parseFloat(document.querySelector('[data-key="strict"] .waited').textContent) - 50) < 10`)
	x.until(`parseFloat(document.querySelector('[data-key="alone"] .waited').textContent) === 0`)
	x.says(`[data-key="idle"] .waited`, "–")
	x.clean()
}

func TestTheViewIsInTheAddress(t *testing.T) {
	s := denyingCluster(t)
	x := open(t, s, 1280, "light")
	x.says("#limits-rows", "api")
	x.click(`input[value="node"]`)
	x.choose("api")
	js[bool](x, `(document.querySelector("#tab-used").click(), document.querySelector(".sort").click(), true)`)
	x.run(chromedp.SendKeys(chromedp.ID("find"), "ap"))
	x.until(`location.search === "?scope=node&limit=api&keys=used&find=ap&sort=name"`)

	x.run(chromedp.Reload())
	x.says(".tile.allowed", "at this node")
	x.says("#detail-h", "api")
	x.says("#keys", "ada")
	x.says(`[aria-sort="ascending"]`, "Limit")
	x.until(`document.querySelectorAll("#limits-rows tr").length === 1`)

	js[bool](x, "(history.go(-4), true)")
	x.says(".tile.allowed", "whole cluster")
	x.says(`[aria-selected="true"]`, "Denied most")
	x.until(`document.querySelectorAll("#limits-rows tr").length === 3`)

	x.run(chromedp.Navigate(s.url + "?scope=x&sort=x&keys=x&limit=gone&find=" + strings.Repeat("x", 200)))
	x.says("#no-limit:not([hidden])", "no limit “gone”")
	x.says("#limits-rows", "login")
	x.clean()
}

func TestWhoIsNearTheirQuota(t *testing.T) {
	s := serveCluster(t, nil, "n1")
	s.define(jatah.Limit{Name: "api", Algorithm: jatah.AnchoredWindow,
		Rates: []jatah.Rate{jatah.PerHour(900), jatah.PerDay(1000)}})
	api, _ := s.nodes[0].Lookup("api")
	for key, used := range map[string]int64{"acme": 855, "idle": 5, "zeta": 1200} {
		api.Charge(t.Context(), key, used)
	}
	x := open(t, s, 1280, "light")
	x.tabTo("#above")
	x.press("8")
	x.click("#contains-form button")
	x.says("#found-note", "80% or more: 2.")
	x.says("#found tr:first-child", "1,200 of 1,000 used")
	x.fits()
	x.click("#found tr:last-child a")
	x.says(".explanation .gauge:last-child", "855 of 1,000 used · 1000/d · resets")
	x.clean()
}
