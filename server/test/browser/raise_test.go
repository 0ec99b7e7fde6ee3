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
		if c.takes == 1 {
			h.asksFirst(s, "200/h", "if its requests send a higher quota, or name one of: pro")
			h.says("#explain-status", "Changed the quota")
			continue
		}
		h.asksFirst(s, "200/h", "This lowers the key's quota, from 100/h and 3000/d")
		h.says("#explain-status", "Before: 100/h and 3000/d")
	}

	// The same raise needs no question if the key's record shows that it has no plan.
	s.take("two", "free", 11)
	h.run(chromedp.Navigate(s.url + "?key=free"))
	h.activate(".explanation .raise")
	h.fill("#change-rate", "200/h"+kb.Enter)
	h.says("#explain-status", "Before: 10/h and 100/d")
	h.clean("412")
}

func TestARaiseAsksBeforeItMayCutAnIdleKey(t *testing.T) {
	s := serveCluster(t, nil, "n1")
	s.define(jatah.Limit{Name: "api", Rate: jatah.PerDay(5)})
	api, _ := s.nodes[0].Lookup("api")
	large, err := api.With(jatah.Quota{Rate: jatah.PerSecond(10000)})
	if err != nil {
		t.Fatal(err)
	}
	s.admits("upgraded", 5) // its denials name the limit's own quota
	if err := api.Reset(t.Context(), "upgraded"); err != nil {
		t.Fatal(err)
	}
	h := hand{open(t, s, 1280, "light"), true}
	for _, key := range []string{"idle", "upgraded"} {
		large.Take(t.Context(), key, 1)
		h.run(chromedp.Navigate(s.url + "?in=api&key=" + key))
		h.says(".explanation li", "5 of 5 are left")
		h.activate(".explanation .raise")
		h.asksFirst(s, "9/d", "This lowers it if its requests send a higher quota")
		h.says("#explain-status", "Now: 9/d")
	}
	h.clean("412")
}

// Another operator sets an entry while the form is open, and a still longer one while its question is on show.
func TestAFormAsksBeforeItReplacesALongerEntry(t *testing.T) {
	for button, theirs := range map[string]jatah.Override{
		"block": {Key: "ada", Block: true}, "raise": {Key: "ada", Rate: jatah.PerDay(7)},
	} {
		t.Run(button, func(t *testing.T) {
			s := serveCluster(t, nil, "n1")
			s.define(jatah.Limit{Name: "api", Rate: jatah.PerDay(5)})
			s.admits("ada", 5)
			h := hand{open(t, s, 1280, "light"), true}
			h.run(chromedp.Navigate(s.url + "?key=ada"))
			h.activate(".explanation ." + button)
			if !theirs.Block {
				h.fill("#change-rate", "9/d")
			}
			for i, pressed := range []string{"#change-submit", "#change-lower"} {
				theirs.Until = time.Date(2200+i, 1, 2, 3, 4, 5, 0, time.UTC)
				if err := s.nodes[0].SetOverride(t.Context(), "api", theirs); err != nil {
					t.Fatal(err)
				}
				h.activate(pressed)
				h.says("#change-error", "This replaces a longer")
				h.says("#change-error", theirs.Until.Format(time.DateTime))
				if all := s.nodes[0].Overrides(""); len(all) != 1 || !all[0].Until.Equal(theirs.Until) {
					t.Fatalf("the overrides are %v, want only %v", all, theirs)
				}
			}
			h.activate("#change-lower")
			h.says("#explain-status", "This replaced: ")
			h.says("#explain-status", "until 2201-01-02")
			if all := s.nodes[0].Overrides(""); len(all) != 1 || !all[0].Until.Before(theirs.Until) {
				t.Errorf("the overrides are %v, want the shorter one", all)
			}
			h.clean("412")
		})
	}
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
