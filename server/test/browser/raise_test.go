package browser

import (
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/jatah-io/jatah"
)

// asksFirst submits a rate, and checks that nothing changes until the user has confirmed the question.
func (h hand) asksFirst(s *servedCluster, rate, question string) {
	h.Helper()
	before := len(s.nodes[0].Overrides(""))
	h.fill("#change-rate", rate+kb.Enter)
	h.says("#change-error", question)
	if all := s.nodes[0].Overrides(""); len(all) != before {
		h.Fatalf("the overrides are %v, want no new one yet", all)
	}
	h.activate("#change-lower")
}

func TestARaiseAsksBeforeItCutsThePlanOfAFullKey(t *testing.T) {
	s := serveCluster(t, nil, "n1", "n2")
	pro := jatah.Quota{Rates: []jatah.Rate{jatah.PerHour(100), jatah.PerDay(3000)}}
	s.define(jatah.Limit{Name: "two", Rates: []jatah.Rate{jatah.PerHour(10), jatah.PerDay(100)}, Mode: jatah.Strict,
		Plans: map[string]jatah.Quota{"pro": pro}})
	two, _ := s.nodes[1].Lookup("two")
	planned, err := two.Plan("pro")
	if err != nil {
		t.Fatal(err)
	}
	requested, err := two.With(pro)
	if err != nil {
		t.Fatal(err)
	}
	h := hand{open(t, s, 1280, "light"), true}
	for _, c := range []struct {
		key     string
		limiter *jatah.Limiter
		takes   int // without a denial, the node forgets the quota while the form is open
	}{{"plan", planned, 4}, {"request", requested, 4}, {"undenied", planned, 1}} {
		for range c.takes {
			c.limiter.Take(t.Context(), c.key, 80)
		}
		refill := func() {
			if err := two.Reset(t.Context(), c.key); err != nil {
				t.Fatal(err)
			}
		}
		if c.takes > 1 {
			refill()
		}
		h.run(chromedp.Navigate(s.url + "?key=" + c.key))
		h.activate(".explanation .raise")
		h.says("#change-about", "The key gets 100/h and 3000/d")
		refill()
		h.asksFirst(s, "200/h", "This lowers the key's quota, from 100/h and 3000/d")
		h.says("#explain-status", "Before: 100/h and 3000/d")
	}

	// The same raise of a key without a plan needs no question.
	s.take("two", "free", 11)
	if err := two.Reset(t.Context(), "free"); err != nil {
		t.Fatal(err)
	}
	h.run(chromedp.Navigate(s.url + "?key=free"))
	h.activate(".explanation .raise")
	h.fill("#change-rate", "200/h"+kb.Enter)
	h.says("#explain-status", "Before: 10/h and 100/d")
	h.clean("412")
}

func TestARaiseAsksBeforeItUnblocksAKey(t *testing.T) {
	s := serveCluster(t, nil, "n1")
	s.define(jatah.Limit{Name: "api", Rate: jatah.PerDay(5)})
	h := hand{open(t, s, 1280, "light"), true}
	h.run(chromedp.Navigate(s.url + "?key=trial:1"))
	h.activate(".explanation .raise")
	h.focused("#change-rate")
	block := jatah.Override{Prefix: "trial:", Block: true, Until: time.Now().Add(time.Hour)}
	if err := s.nodes[0].SetOverride(t.Context(), "api", block); err != nil { // the form does not know of it
		t.Fatal(err)
	}
	h.asksFirst(s, "9/d", `This exempts the key from the block for all keys that begin with "trial:"`)
	h.says("#explain-status", "Now: 9/d")
	s.admits("trial:1", 9)
	h.clean("412")
}
