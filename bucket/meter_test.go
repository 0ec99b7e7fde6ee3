package bucket

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestRuleProperties(t *testing.T) {
	type facts struct {
		limit     int64
		perSecond float64
		linear    bool
		retention time.Duration
	}
	for text, want := range map[string]facts{
		"120/min,burst=20":                    {20, 2, true, 10 * time.Second},
		"10/s,shares=4,rank=0":                {3, 2.5, true, 1200 * time.Millisecond},
		"10/s+60/min":                         {10, 1, false, time.Minute},
		"60/min" + sliding:                    {60, 1, false, 2 * time.Minute},
		"0/s,burst=5":                         {0, 0, true, 0},
		"algorithm=concurrency,max=3":         {3, 0, false, 0},
		"1/s" + queued + ",max_wait=2.5s":     {3, 1, true, 3500 * time.Millisecond},
		"1/s" + queued + ",shares=20,rank=19": {1, 0.05, true, 20 * time.Second},
	} {
		r := newKey(t, text).meter
		if got := (facts{r.Limit(), r.PerSecond(), r.Linear(), r.Retention()}); got != want || r.String() != text {
			t.Errorf("%s: %s has %+v, want %+v", text, r, got, want)
		}
	}
}

func TestDebtIsCapped(t *testing.T) {
	for _, text := range tens() {
		if strings.Contains(text, fixed) || strings.Contains(text, anchored) { // their debt ends with the window
			continue
		}
		k := newKey(t, text)
		k.charge(math.MaxInt64)
		k.charge(math.MaxInt64)
		// The meters with 20/s beside 10/min may owe 160.
		if got := k.remaining(); got != -80*int64(len(k.meter.rates)) || k.reset() > 9*k.meter.Retention() {
			t.Errorf("%s: %d tokens, new in %v", text, got, k.reset())
		}
	}
}

func TestFixedAndAnchoredWindowsCountEveryToken(t *testing.T) {
	for _, kind := range []string{fixed, anchored} {
		k := newKey(t, "10/h"+kind)
		k.charge(1000)
		other := k.meter.Charge(State{}, k.now, 2000)
		k.state = k.meter.Add(k.state, other, k.now, math.MaxInt64) // as in a merge or a replay
		k.state, _ = k.meter.ChargeLate(k.state, k.now, 4000, 0, 0)
		expect.Equal(t, kind+": tokens", k.remaining(), 10-7000)
		if p := k.meter.Packed(); p != nil {
			origin, _ := p.Span(k.now)
			_, fits := p.Pack(k.state, origin, k.now)
			expect.Equal(t, "a word holds that usage", fits, false)
		}
		for range 3 {
			k.charge(math.MaxInt64)
			k.state = k.meter.Add(k.state, k.meter.Charge(State{}, k.now, math.MaxInt64), k.now, math.MaxInt64)
		}
		expect.Equal(t, kind+": tokens after absurd charges", k.remaining(), 10-maxCount)
		k.now = k.now.Add(k.wait(10))
		expect.Equal(t, kind+": tokens in the next window", k.remaining(), 10)
	}
}

func TestRateZeroDeniesAllAndCountsNothing(t *testing.T) {
	for _, kind := range []string{"", ",burst=5", sliding, logged, queued} {
		k := newKey(t, "0/s"+kind)
		k.charge(3)
		expect.Equal(t, kind+": tokens and whole tokens", []float64{k.tokens(), float64(k.remaining())}, []float64{0, 0})
		expect.Equal(t, kind+": wait and reset", []time.Duration{k.wait(0), k.reset()}, []time.Duration{Never, 0})
	}
}

func TestEarlyRefundIsFullAndLateRefundIsIgnored(t *testing.T) {
	for _, text := range tens() {
		k := newKey(t, text)
		cancel := k.estimate(10)
		k.now = k.now.Add(second / 10)
		if cancel(); k.reset() != 0 {
			t.Errorf("%s: %v tokens after an early refund", text, k.tokens())
		}
		cancel = k.estimate(10)
		k.now = k.now.Add(k.meter.Retention())
		k.charge(10)
		if cancel(); k.tokens() != 0 {
			t.Errorf("%s: %v tokens after a late refund", text, k.tokens())
		}
		if k.refund(math.MaxInt64, Taken{}); k.tokens() != 10 {
			t.Errorf("%s: %v tokens after a refund of everything", text, k.tokens())
		}
	}
}

func TestARefundReturnsTokensThatHaveRefilled(t *testing.T) {
	k := newKey(t, "10/10s")
	cancel := k.estimate(4)
	spend(k, t0.Add(6*second), 7)
	if cancel(); k.tokens() != 7 {
		t.Errorf("the key has %v tokens, want 7", k.tokens())
	}
}

func TestEachRateHasItsOwnAgeLimitForRefunds(t *testing.T) {
	k := newKey(t, "10/s+20/24h")
	cancel := k.estimate(10)
	spend(k, t0.Add(2*second), 10)
	if cancel(); k.remaining() != 0 || k.wait(10) != time.Second {
		t.Errorf("%d tokens are left and 10 fit in %v, want 0 and 1s", k.remaining(), k.wait(10))
	}
}

func TestAnyAgeAppliesOnlyToBuckets(t *testing.T) {
	for text, want := range map[string]int64{"10/s": 4, "10/s+20/24h": 4, "10/s" + fixed: 0, "10/s" + logged: 0} {
		k := newKey(t, text)
		k.charge(10)
		taken := Taken{Ago: time.Hour, Reset: k.reset(), AnyAge: true}
		spend(k, t0.Add(time.Hour), 10)
		k.refund(4, taken)
		expect.Equal(t, text+": tokens after a late refund", k.remaining(), want)
	}
}

// A caller renews its takes before they are too old to refund, and so accumulates the refill. It must not exceed the
// long-run rate.
func TestRenewedTakesAccumulateRefill(t *testing.T) {
	const rounds = 10
	k := newKey(t, "100/min")
	var cancels []func()
	for range rounds {
		k.now = k.now.Add(30 * second)
		fresh := k.estimate(50)
		for i, cancel := range cancels {
			cancel()
			cancels[i] = k.estimate(50)
		}
		cancels = append(cancels, fresh)
	}
	var atOnce int64
	for _, cancel := range append(cancels, func() {}) {
		atOnce += k.remaining()
		k.charge(k.remaining())
		cancel()
	}
	if want := int64(100 + 50*(rounds-1)); atOnce != want {
		t.Errorf("%d tokens passed at once, want the burst and the refill since the first hold: %d", atOnce, want)
	}
}

// A caller takes every token it can get, and refunds them while draining the bucket.
func TestHeldRefundsAddAtMostOneBurst(t *testing.T) {
	for _, hold := range []int64{1, 30, 59, 60, 61, 3600} {
		k := newKey(t, "100/min")
		var cancels []func()
		for range hold {
			cancels = append(cancels, k.estimate(k.remaining()))
			k.now = k.now.Add(second)
		}
		var atOnce int64
		for _, cancel := range append(cancels, func() {}) {
			atOnce += k.remaining()
			k.charge(k.remaining())
			cancel()
		}
		expect.InRange(t, fmt.Sprintf("tokens at once after %d s of holding", hold), atOnce, 0, 200)
	}
}

func TestLogRefundToleratesInexactAge(t *testing.T) {
	for _, wrong := range []time.Duration{-time.Millisecond, time.Millisecond} {
		k := newKey(t, "3/min"+logged)
		for i := range int64(3) {
			spend(k, t0.Add(time.Duration(i*10)*second), 1)
		}
		if k.refund(1, Taken{Ago: 10*time.Second + wrong}); k.wait(2) != 40*time.Second || k.wait(3) != time.Minute {
			t.Errorf("wrong by %v: the other events end in %v and %v", wrong, k.wait(2), k.wait(3))
		}
	}
}

func TestRefundDoesNotCrossAWindowBoundary(t *testing.T) {
	k := newKey(t, "3/min"+fixed)
	spend(k, t0-1, 3) // the caller gets the response at t0
	taken := Taken{Ago: time.Second, Reset: k.reset()}
	spend(k, t0.Add(second), 3)
	if k.refund(3, taken); k.remaining() != 0 {
		t.Errorf("%d tokens came back", k.remaining())
	}
}

func TestQueueRefundsOnlyItsTail(t *testing.T) {
	k := newKey(t, "1/s"+queued)
	k.charge(1)
	early, middle, last := k.estimate(1), k.estimate(1), k.estimate(1)
	for i, step := range []struct {
		cancel func()
		places time.Duration
	}{{early, 4}, {func() { k.refund(1, Taken{}) }, 4}, {last, 3}, {middle, 2}} {
		if step.cancel(); k.reset() != step.places*time.Second {
			t.Errorf("step %d: the queue is %v long, want %d s", i, k.reset(), step.places)
		}
	}
}

func TestAStateMovesToAClockThatIsBehind(t *testing.T) {
	for _, text := range tens() {
		for _, behind := range []time.Duration{time.Millisecond, 3 * time.Second, time.Hour, year} {
			k := newKey(t, text)
			k.charge(10) // at the very start of a window
			wait, reset := k.wait(1), k.reset()
			k.now = k.now.Add(-behind)
			if k.tokens() != 0 || k.wait(1) != wait+behind {
				t.Errorf("%s, %v before Updated: %v tokens, wait %v", text, behind, k.tokens(), k.wait(1))
			}
			k.state.Updated = k.now
			if k.charge(0); k.wait(1) < wait || k.reset() > reset+3*time.Second {
				t.Errorf("%s, %v behind: wait %v, new in %v", text, behind, k.wait(1), k.reset())
			}
		}
	}
}

func TestAStateMovesToAClockThatIsAhead(t *testing.T) {
	for _, text := range tens() {
		k := newKey(t, text)
		k.charge(10)
		wait, reset := k.wait(1), k.reset()
		k.now = k.now.Add(day)
		k.state.Updated = k.now
		expect.Equal(t, text, []time.Duration{k.wait(1), k.reset()}, []time.Duration{wait, reset})
	}
}

func TestAddKeepsAges(t *testing.T) {
	for _, text := range tens() {
		a, b, both := newKey(t, text), newKey(t, text), newKey(t, text)
		for i, k := range []*key{a, b, a, b} {
			spend(k, t0.Add(time.Duration(i/2)*1e6), 2)
			spend(both, k.now, 2)
		}
		expect.Equal(t, text+": tokens after adding at most 3",
			a.meter.Remaining(a.meter.Add(State{}, b.state, a.now, 3), a.now), 7)
		a.now, both.now = t0+2e6, t0+2e6
		a.state = a.meter.Add(a.state, b.state, a.now, math.MaxInt64)
		expect.Equal(t, text+": tokens", a.remaining(), 2)
		// Two buckets have refilled side by side for 2 ms.
		expect.InRange(t, text+": reset", a.reset(), both.reset()-2*time.Millisecond, both.reset())
		later := b.now.Add(b.reset())
		expect.Equal(t, text+": reset after adding expired usage",
			a.meter.Reset(a.meter.Add(State{}, b.state, later, 10), later), 0)
	}
}

func TestConvert(t *testing.T) {
	for _, c := range []struct {
		from, to   string
		used, want int64
	}{
		{"10/min", "100/min", 0, 100},
		{"10/min", "100/min", 4, 96},
		{"10/min", "3/h", 4, 0},
		{"100/min", "1/min", 200, -1},
		{"10/min", "10/min+5/h", 4, 1},
		{"10/min+5/h", "20/min", 4, 16},
		{"10/min+5/h", "10/min+3/h", 4, 0},
		{"10/min+50/h", "1/min+50/h", 4, 0},
		{"100/d", "1/d", 90, 0},
		{"100/d" + fixed, "1/d" + fixed, 90, -89},
		{"100/d" + fixed, "500/s+1/d" + fixed, 90, -89},
		{"100/d" + anchored, "1/d" + anchored, 90, -89},
		{"100/d" + sliding, "1/d" + sliding, 90, -89},
		{"100/d" + logged, "1/d" + logged, 90, -89},
		{"10/min", "3/min" + fixed, 4, 0},
		{"10/min" + fixed, "3/min" + fixed, 4, -1},
		{"10/min" + fixed, "3/h" + fixed, 4, 0},
		{"10/min" + anchored, "3/min" + anchored, 4, -1},
		{"10/min" + sliding, "3/min" + sliding, 4, -1},
		{"10/min" + sliding, "20/h" + sliding, 4, 16},
		{"10/min" + logged, "3/min" + logged, 4, -1},
		{"10/min" + logged, "3/min", 4, 0},
		{"10/min" + averaged, "1/s" + averaged, 4, 6},
		{"5000/h", "100/min", 3000, 40},
		{"6000/h" + fixed, "100/min" + fixed, 800, 87},
		{"10000/d", "1000/h+10000/d", 3000, 700},
		{"10/min", "10/min,shares=5,rank=0", 4, -2},
		{"10/min", "algorithm=concurrency,max=9", 4, 9},
	} {
		k := newKey(t, c.from)
		k.charge(c.used)
		if k.change(mustParse(t, c.to)); k.remaining() != c.want {
			t.Errorf("%+v: got %d tokens", c, k.remaining())
		}
	}
}

func TestConvertKeepsTheAgeOfUsageInTheSameShape(t *testing.T) {
	for _, algorithm := range []string{fixed, anchored, sliding, logged} {
		k, to := newKey(t, "10/min"+algorithm), newKey(t, "20/min"+algorithm).meter
		k.charge(4)
		k.now = k.now.Add(20 * second)
		want := k.reset()
		if got := to.Reset(to.Convert(k.state, k.now, k.meter), k.now); got != want {
			t.Errorf("%s: full in %v, want %v", to, got, want)
		}
	}
}

func TestConvertMatchesRatesByPeriod(t *testing.T) {
	k, to := newKey(t, "10/s+30/d"), newKey(t, "40/d+20/s+50/h").meter
	k.charge(10)
	k.now = k.now.Add(5 * second)
	s := to.Convert(k.state, k.now, k.meter)
	for i, want := range []int64{10, 0, 10} {
		if got := to.Usage(s, k.now)[i].Used; got != want {
			t.Errorf("%s has used %d, want %d", to.spec.Rates[i], got, want)
		}
	}
}

func TestWithRates(t *testing.T) {
	for _, c := range []struct{ limit, rates, want string }{
		{"10/s,burst=5", "7/d", "7/d"},
		{"10/s,algorithm=leaky_bucket,queue=5", "7/d", "7/d,algorithm=leaky_bucket,queue=5"},
		{"10/s", "7/s+9/h", "this limit has one rate; give one rate, or add the others to the limit itself"},
		{"10/s+30/d,burst=5", "35/d", "10/s+35/d,burst=5"},
		{"10/s+30/d,burst=5", "35/d+20/s", "20/s+35/d"},
		{"10/s+30/d,burst=5", "0/h+5/s", "0/s+30/d"},
		{"10/s+30/d", "5/s+6/s", "two rates are per s; keep one"},
		{"10/s+30/d", "10/h", "this limit counts per second and per day; 10/h is 240/day"},
		{"1000/d" + sliding, "10/h", "this limit counts per day; 10/h is 240/day"},
		{"10/min" + fixed, "100/h", "this limit counts per minute; 100/h is about 1/minute"},
		{"10/min" + logged, "5/d", "this limit counts per minute; 5/d is less than 1/minute"},
	} {
		s, err := newKey(t, c.limit).meter.Spec().WithRates(newKey(t, c.rates).meter.Spec().Rates)
		var got string
		if err != nil {
			got = errtext.Message(err)
		} else if meter, err := Compile(s); err == nil {
			got = meter.String()
		}
		if got != c.want {
			t.Errorf("%s with %s: %q, want %q", c.limit, c.rates, got, c.want)
		}
	}
}

func TestSharesAddUpToTheLimit(t *testing.T) {
	for _, text := range []string{"10/min", "10/min" + fixed, "10/min" + sliding, "10/min" + logged,
		"10/s" + averaged} {
		for k := 1; k < 13; k++ {
			passed := 0
			for rank := range k {
				passed += spendMany(&key{meter: newKey(t, text).meter.Share(k, rank)}, t0, 11)
			}
			expect.Equal(t, fmt.Sprintf("%s: tokens of %d shares", text, k), passed, 10)
		}
	}
}

func TestNoAllocationsIfDataHasCapacity(t *testing.T) {
	for _, text := range tens() {
		k, other := newKey(t, text), newKey(t, text)
		k.state.Data = make([]byte, 0, 4096)
		other.charge(1)
		if n := testing.AllocsPerRun(10, func() {
			spend(k, k.now.Add(k.wait(2)).Add(1), 2)
			k.refund(1, Taken{Ago: 1, Reset: k.reset()})
			k.state = k.meter.Convert(k.meter.Add(k.state, other.state, k.now, 1), k.now, k.meter)
		}); n > 0 {
			t.Errorf("%s: %v allocations", text, n)
		}
	}
}

// BenchmarkTake measures Remaining, Charge and Reset on a hot key. The log holds 500 events.
func BenchmarkTake(b *testing.B) {
	for _, text := range []string{
		"1000/s", "999/s", "1000/s+60000/min", "1000/s" + fixed, "1000/s" + sliding, "1000/s" + logged,
		"1000/s,algorithm=burst_average,burst_rate=2000/s,burst_threshold=400/s,burst_time=16s",
	} {
		b.Run(text, func(b *testing.B) {
			k := newKey(b, text)
			b.ReportAllocs()
			for b.Loop() {
				spend(k, k.now.Add(2e6), 1)
				k.reset()
			}
		})
	}
}
