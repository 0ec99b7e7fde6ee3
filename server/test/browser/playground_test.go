package browser

import (
	"bufio"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

func TestPlayground(t *testing.T) {
	address := startPlayground(t)
	for name, test := range map[string]func(*testing.T, string){
		"figures": playgroundFigures, "keyboard": playgroundByKeyboard, "motion": playgroundInMotion,
		"bad settings": playgroundWithBadSettings, "slow response": playgroundWithASlowResponse,
		"demand at the rate": playgroundAtTheRate, "demand just above the rate": playgroundJustAboveTheRate,
	} {
		t.Run(name, func(t *testing.T) { test(t, address) })
	}
}

// startPlayground runs the real command, and returns the address that it prints.
func startPlayground(t *testing.T) string {
	if _, err := browser(); err != nil {
		t.Skipf("there is no chromium to look with (%v): apt-get install chromium", err)
	}
	binary := filepath.Join(t.TempDir(), "jatah")
	build := exec.Command("go", "build", "-o", binary, "./cmd/jatah")
	build.Dir = filepath.Join("..", "..", "..")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	cmd := exec.Command(binary, "playground", "--http", "127.0.0.1:0")
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cmd.Process.Signal(os.Interrupt); err != nil {
			t.Error(err)
		}
		if err := cmd.Wait(); err != nil {
			t.Errorf("after Ctrl-C: %v", err)
		}
	})
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile(`http://\S+`).FindString(line)
}

// reads waits until an element has exactly this text.
func (x *tab) reads(selector, text string) {
	x.Helper()
	x.until("document.querySelector(" + quoted(selector) + ")?.textContent === " + quoted(text))
}

// keys types into an element.
func (x *tab) keys(selector, keys string) {
	x.Helper()
	x.focus(selector)
	x.run(chromedp.KeyEvent(keys))
}

func (x *tab) chartsArePainted() {
	x.Helper()
	x.until(`[...document.querySelectorAll(".plot")].filter(box => ` + paints + `(box, "--allowed")).length === 11`)
}

func playgroundFigures(t *testing.T, address string) {
	for _, view := range []struct {
		width  int64
		scheme string
	}{{1280, "light"}, {1280, "dark"}, {360, "light"}} {
		x := open(t, &servedCluster{url: address}, view.width, view.scheme)
		x.reads("#lasts", "2.48 s")
		x.reads("#serves", "124")
		x.reads("#recovery", "10 s")
		x.reads("#retry", "1 s")
		x.reads("#flag", "--limit api=10/s,burst=100")
		x.reads("#queue-lasts", "2 s")
		x.says("#queue-command", "max-limit=2M/2M burst-limit=8M/8M burst-threshold=1M/1M burst-time=16s/16s")
		x.chartsArePainted()
		x.fits()
		x.reportPicture(fmt.Sprintf("playground-%d-%s", view.width, view.scheme))
		if view.width == 1280 && view.scheme == "light" {
			x.pictureOfSize("playground", 1280, 594)
		}

		x.keys("[value=flood]", kb.ArrowRight)
		x.says("[data-algorithm=fixed_window]", "up to 200 in 10 s")
		x.says("[data-algorithm=sliding_log]", "up to 100 in 10 s")
		x.reportPicture(fmt.Sprintf("playground-edge-%d-%s", view.width, view.scheme))
		for range 3 { // through all themes, and back to the one that other tabs expect
			x.keys("#theme", kb.Enter)
			x.chartsArePainted()
		}
		x.until(`performance.getEntriesByType("resource").every(r => r.name.startsWith(location.origin))`)
		x.clean()
	}
}

func playgroundAtTheRate(t *testing.T, address string) {
	x := open(t, &servedCluster{url: address + "?rate=3&burst=1&demand=3&pattern=steady"}, 1280, "light")
	x.reads("#serves", "all")
	for _, algorithm := range []string{"token_bucket", "fixed_window", "sliding_log", "anchored_window"} {
		x.says("[data-algorithm="+algorithm+"]", "90 allowed, 0\u00a0denied")
	}
	x.reads("#retry", "none")
	x.clean()
}

func playgroundJustAboveTheRate(t *testing.T, address string) {
	x := open(t, &servedCluster{url: address + "?rate=100&burst=100&demand=105&pattern=steady"}, 1280, "light")
	x.reads("#lasts", "19.8 s")
	x.reads("#retry", "1 s")

	x.run(chromedp.Navigate(address + "?rate=999&burst=1000&demand=1000&pattern=steady")) // a million requests
	x.reads("#retry", "not yet")
	x.says("#retry-why", "before the burst does")
	x.clean()
}

func playgroundByKeyboard(t *testing.T, address string) {
	x := open(t, &servedCluster{url: address}, 1280, "light")
	x.reads("#lasts", "2.48 s")
	const controls = `[...document.querySelectorAll("a, button, select, input:not([type=radio]), input:checked")]
		.filter(e => e.checkVisibility())`
	for i := range js[int](x, controls+".length") {
		x.run(chromedp.KeyEvent(kb.Tab))
		x.until(fmt.Sprintf(`%s[%d].matches(":focus-visible")`, controls, i))
	}
	x.keys("#burst + input", kb.ArrowRight)
	x.reads("#serves", "149")
	x.keys("select", kb.ArrowDown)
	x.reads("#flag", "--limit api=120/12s,algorithm=fixed_window")
	x.keys("[value=flood]", kb.ArrowLeft)
	x.until(shown("#page") + " === 1")
	x.keys("#burst-time + input", kb.ArrowRight)
	x.reads("#queue-lasts", "3 s")
	js[bool](x, `(navigator.clipboard.writeText = async text => { window.copiedText = text; }, true)`)
	x.keys("[data-copy=yaml]", kb.Enter)
	x.until(`window.copiedText?.includes("rate: 120/12s")`)

	x.until(`location.search.includes("burst-time=24s")`)
	again := open(t, &servedCluster{url: js[string](x, "location.href")}, 360, "dark")
	again.reads("#flag", "--limit api=120/12s,algorithm=fixed_window")
	again.reads("#queue-lasts", "3 s")
	again.until(`document.querySelector("[value=pages]").checked`)
	again.fits()
	again.reportPicture("playground-pages-360-dark")

	again.run(chromedp.Navigate(address + "?rate=10&burst=1&demand=11"))
	again.reads("#serves", "1")
	x.clean()
}

func playgroundInMotion(t *testing.T, address string) {
	const moving = `document.getAnimations().some(a => a.playState === "running")`
	x := open(t, &servedCluster{url: address}, 1280, "light") // with reduced motion
	x.until(`parseInt(document.querySelector("#level").textContent) < 100`)
	x.reads("#play", "Play")
	x.until("!" + moving)
	x.keys("#time", kb.End)
	x.reads("#level", "100")

	if _, err := chromedp.Call(x.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-reduced-motion", Value: "no-preference"}},
	}); err != nil {
		t.Fatal(err)
	}
	x.run(chromedp.Reload())
	x.reads("#play", "Pause")
	x.until(moving + ` && document.querySelector("#time").value > 0`)
	x.keys("#play", kb.Enter)
	x.until("!" + moving)
	x.clean()
}

func playgroundWithBadSettings(t *testing.T, address string) {
	x := open(t, &servedCluster{url: address + "/?pattern=<b>x&burst-limit=1M&brust=5"}, 360, "light")
	x.says("#limit [role=alert]", `pattern is "<b>x". It must be one of steady, pages`)
	x.says("#mikrotik [role=alert]", "above max-limit (2M)")
	x.says("#unknown", `"brust"`)
	x.fits()
	x.reportPicture("playground-bad-360")
	x.until(shown("[data-copy]:enabled") + " === 0") // the snippets are not those of the settings
	x.keys("[value=steady]", " ")
	x.reads("#lasts", "2.48 s")
	x.until(shown("[data-copy]:enabled") + " === 3")
	x.keys("#burst-time", kb.End+kb.Backspace)
	x.says("#mikrotik [role=alert]", "a number with a unit, such as 16s")
	x.until(shown("#limit [role=alert]") + " === 0")
	x.clean("400")
}

// The response to the first move of a slider is held back until the slider has moved again.
func playgroundWithASlowResponse(t *testing.T, address string) {
	target, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(target)
	released := make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	slow := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.RawQuery, "burst=120") {
			<-released
		}
		proxy.ServeHTTP(w, r)
	}))
	defer slow.Close()
	defer release()
	x := open(t, &servedCluster{url: slow.URL}, 1280, "light")
	x.reads("#recovery", "10 s")
	js[bool](x, `(() => { const fetchNow = fetch; window.pending = window.mostPending = 0;
		window.fetch = url => {
			mostPending = Math.max(mostPending, ++pending);
			return fetchNow(url).finally(() => pending--);
		};
		return true; })()`)
	x.keys("#burst + input", kb.ArrowRight+kb.ArrowRight+kb.ArrowRight)
	x.until(`document.querySelector("#burst").value === "200"`)
	release()
	x.reads("#recovery", "20 s")
	if n := js[int](x, "mostPending"); n != 1 {
		t.Errorf("%d requests were in flight at once, so their responses could change places", n)
	}

	slow.Close()
	x.keys("#burst + input", kb.ArrowRight)
	x.says("#limit [role=alert]", "The server does not respond")
}
