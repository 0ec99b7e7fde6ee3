package middleware_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

// advice is what a response under one limit tells its client.
type advice struct {
	allowed            bool
	remaining, seconds int
}

// askAdvice sends a request, and checks that all headers name the same wait.
func askAdvice(t *testing.T, h http.Handler) advice {
	t.Helper()
	w := record(h, request("GET", "/", someone))
	var name string
	a := advice{allowed: w.Code == http.StatusOK}
	if _, err := fmt.Sscanf(w.Header().Get("RateLimit"), "%q;r=%d;t=%d", &name, &a.remaining, &a.seconds); err != nil {
		t.Errorf("headers %v: %v", w.Header(), err)
	}
	wait := strconv.Itoa(a.seconds)
	testhttp.WantHeaders(t, a, w, "X-RateLimit-Reset", wait, "RateLimit-Reset", wait)
	if !a.allowed {
		testhttp.WantHeaders(t, a, w, "Retry-After", wait)
	}
	return a
}

// obey sends requests until the end or the first denial, and pauses whenever nothing remains.
func obey(t *testing.T, h http.Handler, end time.Time) (served int, denied bool) {
	t.Helper()
	for ; time.Now().Before(end); served++ {
		a := askAdvice(t, h)
		if !a.allowed {
			return served, true
		}
		if a.remaining == 0 {
			time.Sleep(time.Duration(a.seconds) * time.Second)
		}
	}
	return served, false
}

// takeEveryToken gets as much as a flood would, by taking each token as soon as it exists.
//
// Under a short sliding window, it waits whole seconds, since no header can do better. The tokens of a window's last
// second are then taken in the next window, where they count for a period longer. That loses up to 1s/(period+1s).
func takeEveryToken(t *testing.T, l *jatah.Limiter, period time.Duration, end time.Time) (served int) {
	wholeSeconds := l.Limit().Algorithm == jatah.SlidingWindow && period < 10*time.Second
	for time.Now().Before(end) {
		d := l.Take(t.Context(), "flood", 1)
		if d.OK {
			served++
		} else if wholeSeconds {
			d.RetryAfter = time.Second
		}
		time.Sleep(d.RetryAfter)
	}
	return served
}

func TestAClientThatObeysTheHeadersGetsItsRateWithoutDenials(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.Seeds(t, 1, func(t *testing.T, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 0))
		algorithms := []jatah.Algorithm{
			jatah.TokenBucket, jatah.FixedWindow, jatah.SlidingWindow, jatah.SlidingLog, jatah.AnchoredWindow,
		}
		var limits []jatah.Limit
		for i := range 60 {
			count, period := 1+random.Int64N(12), []time.Duration{1, 2, 3, 5, 10}[random.IntN(5)]*time.Second
			rates := []jatah.Rate{jatah.Per(count, period)}
			if i%2 == 0 { // the long rate runs out in about half of these
				rates = append(rates, jatah.Per(count*(2+random.Int64N(18)), 10*period))
			}
			limits = append(limits, jatah.Limit{Name: fmt.Sprint("api", i), Algorithm: algorithms[i%5], Rates: rates})
		}
		inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
			var clients sync.WaitGroup
			for _, limit := range limits {
				time.Sleep(time.Duration(random.Int64N(int64(time.Second))))
				l, _ := node.Lookup(limit.Name)
				h := limiting(t, node, middleware.Response{Legacy: true}, limit.Name)(hello)
				end, flooded := time.Now().Add(30*limit.Rates[0].Per), make(chan int)
				clients.Go(func() { flooded <- takeEveryToken(t, l, limit.Rates[0].Per, end) })
				clients.Go(func() {
					served, denied := obey(t, h, end.Add(time.Second)) // t is rounded up, and a window may have just begun
					most := <-flooded
					holdsTwoSeconds := limit.Rates[0].Per >= 2*time.Second // or the burst overflows during a wait
					if starved := holdsTwoSeconds && served*10 < most*9; starved || denied {
						t.Errorf("%s %v: served %d, a flood %d; denied: %v", limit.Algorithm, limit.Rates, served, most, denied)
					}
				})
			}
			clients.Wait()
		})
	})
}

func TestHeadersDescribeTheRateWithTheFewestTokens(t *testing.T) {
	second, day := jatah.PerSecond(2), jatah.PerDay(4)
	for name, limits := range map[string][]jatah.Limit{
		"two rates":   {{Name: "api", Rates: []jatah.Rate{second, day}}},
		"slow parent": {{Name: "all", Rate: day}, {Name: "api", Rate: second, Parent: "all"}},
		"fast parent": {{Name: "all", Rate: second}, {Name: "api", Rate: day, Parent: "all"}},
	} {
		inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
			h := limiting(t, node, middleware.Response{Legacy: true}, "api")(hello)
			const hour = 3600
			for i, want := range []advice{
				{true, 1, 1}, {true, 0, 1}, {false, 0, 1},
				{true, 1, 18*hour - 1}, {true, 0, 6*hour - 1}, {false, 0, 6*hour - 1}, // both have as many left
			} {
				if got := askAdvice(t, h); got != want {
					t.Errorf("%s, request %d: got %+v, want %+v", name, i, got, want)
				}
				if !want.allowed {
					time.Sleep(time.Second)
				}
			}
		})
	}
}

func TestOfTwoEmptyLimitsTheResetIsTheLater(t *testing.T) {
	limits := []jatah.Limit{{Name: "fast", Rate: jatah.PerSecond(1)}, {Name: "slow", Rate: jatah.Per(1, 5*time.Second)}}
	for _, names := range [][]string{{"fast", "slow"}, {"slow", "fast"}} {
		inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
			var plain middleware.Response
			for _, h := range []http.Handler{
				limiting(t, node, plain, names...)(hello),
				limiting(t, node, plain, names[0])(limiting(t, node, plain, names[1])(hello)),
			} {
				testhttp.WantHeaders(t, names, record(h, request("GET", "/", someone)), "X-RateLimit-Reset", "5")
				time.Sleep(5 * time.Second)
			}
		})
	}
}

// A flood at an instance is decided from escrow, by the owner, from cached denials, and after a crash by the fallback.
func TestNoDecisionInAClusterNamesTheWaitOfAnAmpleRate(t *testing.T) {
	scale.SkipIfSmall(t)
	for _, algorithm := range []jatah.Algorithm{jatah.TokenBucket, jatah.FixedWindow} {
		synctest.Test(t, func(t *testing.T) {
			rates := []jatah.Rate{jatah.PerSecond(100), jatah.PerDay(5000)}
			limit := jatah.Limit{Name: "api", Algorithm: algorithm, Rates: rates}
			c := testnode.StartFleet(t, scale.FirstSeed(), 3, 1, []jatah.Limit{limit})
			h := limiting(t, c.Node(4), middleware.Response{Legacy: true}, "api")(hello)
			for crashed := range 4 {
				denied := 0
				for i := range 400 {
					a := askAdvice(t, h)
					if a.seconds != 1 {
						t.Fatalf("%s, %d servers down, request %d: %+v", algorithm, crashed, i, a)
					}
					if !a.allowed {
						denied++
					}
					time.Sleep(2 * time.Millisecond)
				}
				expect.InRange(t, "denials", denied, 1, 399)
				if crashed < 3 {
					c.Crash(crashed + 1)
				}
				time.Sleep(time.Second)
			}
		})
	}
}

// A limit in dry run turns a denial into an admission, whose caller reads RefillAfter.
func TestALocalDenialNamesTheWaitForTheNextToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := jatah.Limit{Name: "api", Rates: []jatah.Rate{jatah.PerHour(10), jatah.PerDay(100)}, DryRun: true}
		c := testnode.StartFleet(t, scale.FirstSeed(), 1, 1, []jatah.Limit{limit})
		l, _ := c.Node(2).Lookup("api")
		for i := range 200 {
			if i == 100 { // from cached denials to those of the fallback
				c.Crash(1)
				time.Sleep(30 * time.Second)
			}
			if d := l.Take(t.Context(), "ada", 1); d.Remaining == 0 && d.RefillAfter > 7*time.Minute {
				t.Fatalf("request %d: %v has RefillAfter %v", i, d, d.RefillAfter)
			}
			time.Sleep(20 * time.Millisecond)
		}
	})
}
