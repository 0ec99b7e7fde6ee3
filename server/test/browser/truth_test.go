package browser

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// outage makes a node look killed or hung to the browser, while it is on.
type outage struct {
	on    atomic.Bool
	hangs bool
}

func (o *outage) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(faultyWriter{w, r, o}, r)
	})
}

type faultyWriter struct {
	http.ResponseWriter
	request *http.Request
	outage  *outage
}

func (w faultyWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w faultyWriter) Write(b []byte) (int, error) {
	for w.outage.on.Load() && w.request.Context().Err() == nil {
		if !w.outage.hangs {
			conn, _, err := http.NewResponseController(w.ResponseWriter).Hijack()
			if err == nil {
				conn.Close()
			}
			return 0, http.ErrHijacked
		}
		time.Sleep(20 * time.Millisecond)
	}
	return w.ResponseWriter.Write(b)
}

func TestThePageSaysThatItHasLostItsNode(t *testing.T) {
	for name, hangs := range map[string]bool{"killed": false, "hung": true} {
		t.Run(name, func(t *testing.T) {
			fault := &outage{hangs: hangs}
			s := serveCluster(t, fault.guard, "n1", "n2", "n3")
			s.define(jatah.Limit{Name: "api", Rate: jatah.PerDay(5), Mode: jatah.Strict})
			s.admits("ada", 5)
			x := open(t, s, 1280, "light")
			x.run(chromedp.Navigate(s.url + "?key=ada"))
			x.says("#tiles", "3 of 3all respond")
			x.says(".explanation .verdict", "passes in")

			fault.on.Store(true)
			x.until(shown("#lost") + ` && /no contact with its node n1 since \d\d:\d\d:\d\d/
				.test(document.querySelector("#lost").textContent)`)
			x.until(`!/3 of 3|all respond|alive|passes in/.test(document.body.innerText)`)
			x.until(shown("#ready") + " === 0")

			fault.on.Store(false)
			x.says("#tiles", "3 of 3all respond")
			x.says(".explanation .verdict", "passes in")
			x.until(shown("#lost") + " === 0")
			x.clean("net::ERR")
		})
	}
}

// showsAndFinds has each key denied, and checks that the page shows it as its text, and finds it by that text.
func showsAndFinds(t *testing.T, texts map[string]string) hand {
	s := serveCluster(t, nil, "n1")
	s.define(jatah.Limit{Name: "api", Rate: jatah.PerDay(5)})
	for key := range texts {
		s.admits(key, 5)
	}
	h := hand{open(t, s, 1280, "light"), true}
	for _, text := range texts {
		h.until(`[...document.querySelectorAll("#denials .name")].some(e => e.innerText === ` + quoted(text) + `)`)
		h.findsDenied(text, text)
	}
	return h
}

func (h hand) findsDenied(typed, text string) {
	h.Helper()
	h.fill("#key-query", typed+kb.Enter)
	// A closed dialog keeps its cards, which may be those of the same key.
	h.until(`document.querySelector("#explain[open] .explanation h3")?.innerText.startsWith(` +
		quoted(text+" in api") + `)`)
	h.says(".explanation .chip", "denied now")
	h.press(kb.Escape)
	h.until(`location.search === ""`)
}

func TestAKeyWithAControlCharacterIsFoundByItsText(t *testing.T) {
	h := showsAndFinds(t, map[string]string{
		"r\u202el": `r\u{202e}l`, `r\u{202e}l`: `"r\\u{202e}l"`, `corp\uface`: `corp\uface`,
	})
	h.findsDenied(`r\u202el`, `r\u{202e}l`) // as the commands print it
	for _, text := range []string{`r\u{202e}l`, `corp\uface`} {
		h.fill("#key-text", text+kb.Enter)
		h.until(`document.querySelector("#found .name")?.innerText === ` + quoted(text))
	}
	h.clean()
}

func TestKeysThatDifferInSpacesAreFoundAndToldApart(t *testing.T) {
	h := showsAndFinds(t, map[string]string{
		"a / b": `"a / b"`, "x y": "x y", "x  y": `"x  y"`, "x y ": `"x y "`, "x\u00a0y": `"x\u{a0}y"`,
		jatah.Key("c", "d / e"): `c / "d / e"`,
	})
	h.findsDenied("a / b", `"a / b"`)
	h.clean()
}

func TestTheCardsOfAKey(t *testing.T) {
	s := serveCluster(t, nil, "n1")
	s.define(jatah.Limit{Name: "api", Rate: jatah.PerDay(5), Algorithm: jatah.FixedWindow, Calendar: "day"},
		jatah.Limit{Name: "exports", Algorithm: jatah.Concurrency, Max: 2})
	h := hand{tab: open(t, s, 1280, "light")}
	h.fill("#key-query", "ada"+kb.Enter)
	h.until(shown(".explanation .block, .explanation .raise") + " === 4") // although the key is not in use
	h.until(shown(".explanation .reset") + " === 1")                      // permits cannot be reset

	// The limit that begins to deny comes first.
	api, _ := s.nodes[0].Lookup("api")
	api.Take(t.Context(), "ada", 1)
	h.until(`/resets .*00:00:00 UTC$/.test(document.querySelector(".explanation .gauge").textContent)`)
	h.says(".explanation:first-child h3", "ada in api")
	block := jatah.Override{Key: "ada", Block: true}
	if err := s.nodes[0].SetOverride(t.Context(), "exports", block); err != nil {
		t.Fatal(err)
	}
	h.says(".explanation:first-child h3", "ada in exportsblocked")

	// Somebody sets another block while the form is open.
	h.activate(".explanation .unblock")
	h.reads("#change-submit", "Unblock")
	block.Note = "fraud"
	if err := s.nodes[0].SetOverride(t.Context(), "exports", block); err != nil {
		t.Fatal(err)
	}
	h.activate("#change-submit")
	h.says("#change-error", "Nothing was removed")
	if left := s.nodes[0].Overrides(""); len(left) != 1 {
		t.Errorf("the overrides are %v, want the new block", left)
	}
	h.clean("412")
}

func TestARaiseLeavesTheContract(t *testing.T) {
	s := serveCluster(t, nil, "n1")
	s.define(jatah.Limit{Name: "api", Rate: jatah.PerDay(5)})
	if err := s.nodes[0].SetOverride(t.Context(), "api", jatah.Override{Key: "ada", Rate: jatah.PerDay(8)}); err != nil {
		t.Fatal(err)
	}
	h := hand{open(t, s, 1280, "light"), true}
	h.run(chromedp.Navigate(s.url + "?key=ada"))
	h.activate(".explanation .raise")
	h.fill("#change-rate", "80/d"+kb.Enter)
	h.says("#explain-status", "It still has: 8/d, with no expiry")
	h.until(shown("#overrides tr") + " === 2")
	h.says(".explanation li", "After it")
	h.activate(".explanation .remove")
	h.says("#change-about", "80/d")
	h.activate("#change-submit")
	h.until(shown("#overrides tr") + " === 1")
	s.admits("ada", 8)
	h.clean()
}

func TestEnterDoesNotConfirmALowerQuota(t *testing.T) {
	s := serveCluster(t, nil, "n1")
	s.define(jatah.Limit{Name: "two", Rates: []jatah.Rate{jatah.PerMinute(10), jatah.PerHour(50)},
		Overrides: []jatah.Override{{Key: "acme", Rates: []jatah.Rate{jatah.PerMinute(30), jatah.PerHour(100)}}}})
	h := hand{open(t, s, 1280, "light"), false}
	h.run(chromedp.Navigate(s.url + "?key=acme"))
	h.activate(".explanation .raise")
	h.fill("#change-rate", "200/h")
	for range 3 {
		h.press(kb.Enter)
		h.until(`!document.querySelector("#change-submit").hasAttribute("aria-disabled") ||
			!document.querySelector("#change").open`)
		if saved := s.nodes[0].Overrides(""); len(saved) != 0 {
			t.Fatalf("the overrides are %v, want none yet", saved)
		}
		h.says("#change-error", "This lowers the key's quota")
	}
	h.fill("#change-rate", "5/min, 200/h") // the button confirms only the values that the warning was about
	h.activate("#change-lower")
	h.says("#change-error", "to 5/min")
	h.activate("#change-lower")
	h.says("#explain-status", "Now: 5/min")
	h.clean("412")
}

func TestAFormOnAPhoneShowsItsWholeKey(t *testing.T) {
	s := serveCluster(t, nil, "n1")
	s.define(jatah.Limit{Name: "requests-per-customer", Rate: jatah.PerDay(5)})
	x := open(t, s, 360, "light")
	x.run(chromedp.Navigate(s.url + "?key=" + strings.Repeat("0123456789abcdef", 4)))
	x.click(".explanation .raise")
	x.says("#change-h", "cdef in requests-per-customer")
	x.until(`[...document.querySelectorAll("dialog h2")].every(e => e.scrollHeight <= e.clientHeight)`)
	x.until(`(e => e.scrollWidth <= e.clientWidth && e.scrollTop === 0)(document.querySelector("#change"))`)
	x.reportPicture("raise-360")
	x.clean()
}

func TestAllTimesAreInUTC(t *testing.T) {
	s := serveCluster(t, nil, "n1")
	s.define(jatah.Limit{Name: "api", Rate: jatah.PerDay(5)})
	block := jatah.Override{Key: "ada", Block: true, Until: time.Date(2200, 1, 2, 3, 4, 5, 0, time.UTC)}
	if err := s.nodes[0].SetOverride(t.Context(), "api", block); err != nil {
		t.Fatal(err)
	}
	x := open(t, s, 1280, "light")
	if _, err := chromedp.Call(x.ctx, emulation.SetTimezoneOverride,
		emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Jakarta"}); err != nil {
		t.Fatal(err)
	}
	x.run(chromedp.Navigate(s.url + "?key=ada"))
	x.says(".explanation li", "2200-01-02 03:04:05 UTC")
	x.says("#overrides .ends", "2200-01-02 03:04:05 UTC")
	x.until(`(e => e?.textContent.endsWith(e.dateTime.slice(11, 19) + " UTC"))(document.querySelector("#events time"))`)
	x.clean()
}

func TestAnEmptyListOfOverridesNamesItsLimit(t *testing.T) {
	s := serveCluster(t, nil, "n1")
	s.define(jatah.Limit{Name: "api", Rate: jatah.PerDay(5)}, jatah.Limit{Name: "web", Rate: jatah.PerDay(5)})
	if err := s.nodes[0].SetOverride(t.Context(), "api", jatah.Override{Key: "ada", Block: true}); err != nil {
		t.Fatal(err)
	}
	x := open(t, s, 1280, "light")
	x.says("#overrides", "ada")
	x.keys("#overrides-limit", kb.End)
	x.until(shown("#overrides-empty"))
	x.reads("#overrides-empty", "No block or override has been set under web.")
	x.clean()
}

func TestTheRaiseFormSaysWhatItReplaces(t *testing.T) {
	s := onCallCluster(t)
	if err := s.nodes[0].SetOverride(t.Context(), "api", jatah.Override{Prefix: "trial:", Block: true}); err != nil {
		t.Fatal(err)
	}
	x := open(t, s, 1280, "light")
	for query, text := range map[string]string{
		"key=acme&key=bob": "The key gets 5/d, burst 5 now.",
		"key=new":          "unless its requests name a plan. The new quota replaces any plan",
		"key=trial:1":      "A raise unblocks it: an override exempts a key from the block of the prefix trial:",
	} {
		x.run(chromedp.Navigate(s.url + "?in=api&" + query))
		x.click(".explanation .raise")
		x.says("#change-about", text)
	}
	x.clean()
}

func TestABlockWithoutExpiryLastsOnlyIfANodeSavesItsState(t *testing.T) {
	s := serveCluster(t, nil, "n1", "n2")
	s.define(jatah.Limit{Name: "api", Rate: jatah.PerDay(5)})
	instance := testnode.Internal(s.startInstance(4, "pro")).Inspect()
	h := hand{open(t, s, 1280, "light"), true}
	block := func(key, hint string) {
		h.run(chromedp.Navigate(s.url + "?key=" + key))
		h.activate(".explanation .block")
		h.says("#hint-for", hint)
		h.fill("#change-for", kb.Enter)
		h.says("#explain-status", "Blocked "+key)
	}
	block("ada", "empty to last until all replicas stop")
	h.says("#explain-status .warning", "this block ends when all replicas stop")
	h.says("#overrides .ends", "when all replicas stop")
	h.says(".explanation li", "The block ends when all replicas stop")
	if !instance.SavesNothing(t.Context()) {
		t.Error("an instance does not know that its servers save nothing")
	}

	saver := testnode.Config{Node: "n3", Join: testnode.Addrs(1), Profile: "local", StateDir: t.TempDir(),
		Transport: testnode.Transport(t, s.net, testnode.Addr(3))}
	testnode.WaitReady(t, testnode.OpenServer(t, saver, testnode.ServerConfig{}))
	h.says("#overrides .ends", "never")
	block("bob", "empty for no expiry")
	h.says(".explanation li", "The block has no expiry")
	h.until(`!document.body.innerText.includes("replicas stop")`)
	if instance.SavesNothing(t.Context()) {
		t.Error("an instance does not know that a server saves its state")
	}
	h.clean()
}
