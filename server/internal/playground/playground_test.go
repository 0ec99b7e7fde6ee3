package playground

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

var handler = Handler()

// get runs the page's first settings with some changes. They come first in the query, so they win.
func get[T any](t *testing.T, lab, changes string, status int) (body T) {
	t.Helper()
	const defaults = "&per=s&rate=10&burst=100&pattern=flood&demand=50&page=50&algorithm=token_bucket" +
		"&max-limit=2M&burst-limit=8M&burst-threshold=1M&burst-time=16s"
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/run/"+lab+"?"+changes+defaults, nil))
	if err := json.Unmarshal(w.Body.Bytes(), &body); err != nil || w.Code != status {
		t.Fatalf("%s: got %d %.200s (%v), want %d", changes, w.Code, w.Body, err, status)
	}
	return body
}

func (r result) trace(algorithm string) *trace {
	return r.Traces[slices.IndexFunc(r.Traces, func(t *trace) bool { return t.Algorithm == algorithm })]
}

func TestTheFiguresAgreeWithTheCurves(t *testing.T) {
	r := get[result](t, "limit", "", 200)
	expect.Equal(t, "figures", r.Figures, figures{Lasts: 2.48, Serves: 124, Recovery: 10, Wait: 0.02, RetryAfter: 1})
	// A frame is 0.1 s, and the flood runs from 2 s to 12 s.
	expect.Equal(t, "denied 2.4 s into the flood", r.Frames[44].Denied, 0)
	expect.Equal(t, "2.5 s into the flood", r.Frames[45], frame{Level: 0, Allowed: 125, Denied: 1})
	expect.Equal(t, "full 9.8 s after the flood", r.Frames[218].Level == 100, false)
	expect.Equal(t, "level 10 s after the flood", r.Frames[220].Level, 100)

	calm := get[result](t, "limit", "demand=10", 200)
	expect.Equal(t, "figures at the rate", calm.Figures, figures{Recovery: 10})
}

func TestABurstOfOneServesOneRequest(t *testing.T) {
	r := get[result](t, "limit", "burst=1&demand=11&pattern=steady", 200)
	first := r.Frames[slices.IndexFunc(r.Frames, func(f frame) bool { return f.Denied > 0 })]
	expect.Equal(t, "served in the figures and in the curve", [2]int64{r.Figures.Serves, first.Allowed}, [2]int64{1, 1})
}

func TestADemandAtTheRateIsNeverDenied(t *testing.T) {
	for _, pattern := range []string{"steady", "pages", "flood", "edge"} {
		for _, numbers := range []string{
			"rate=3&demand=3&burst=1", "rate=7&demand=7&burst=1&per=min", "rate=999&demand=999&burst=1&per=h",
			"rate=3&demand=3&burst=3", "rate=13&demand=13&burst=2",
		} {
			changes := numbers + "&pattern=" + pattern
			r := get[result](t, "limit", changes, 200)
			expect.Equal(t, changes+": served and denied", [2]int64{r.Figures.Serves, r.trace("token_bucket").Denied},
				[2]int64{})
		}
	}
}

// A sliding window is left out, because its estimate may deny any demand.
func TestAWindowHasTheRateOfTheBucket(t *testing.T) {
	for _, c := range []struct{ rate, burst int }{{3, 1}, {7, 1}, {13, 2}, {999, 1}, {991, 100}} {
		for _, demand := range []int{c.rate, c.rate + 1} {
			changes := fmt.Sprintf("rate=%d&burst=%d&demand=%d&pattern=steady", c.rate, c.burst, demand)
			r := get[result](t, "limit", changes, 200)
			for _, algorithm := range []string{"fixed_window", "sliding_log", "anchored_window"} {
				expect.Equal(t, changes+": denials of "+algorithm, r.trace(algorithm).Denied > 0, demand > c.rate)
			}
		}
	}
}

func TestAFloodJustAboveTheRateEmptiesTheBucket(t *testing.T) {
	for _, changes := range []string{
		"demand=12", "rate=9&demand=10", "rate=100&demand=120&burst=20&per=min", "rate=100&demand=105",
	} {
		if r := get[result](t, "limit", changes, 200); r.Figures.RetryAfter == 0 {
			t.Errorf("%s: the burst lasts %v s, but nothing is denied in %v s", changes, r.Figures.Lasts, r.Length)
		}
	}
}

func TestALargeBurstAverageIsFasterThanItsRate(t *testing.T) {
	r := get[result](t, "limit", "burst=1000&demand=20&pattern=steady", 200)
	expect.Equal(t, "allowed in the first bar", r.trace("burst_average").AllowedBars[0], r.Traces[0].AllowedBars[0])
}

func TestARushAcrossTheEdge(t *testing.T) {
	r := get[result](t, "limit", "pattern=edge", 200)
	expect.Equal(t, "peak of the fixed window", r.trace("fixed_window").Peak, 200)
	expect.Equal(t, "peak of the sliding log", r.trace("sliding_log").Peak, 100)
	expect.Equal(t, "most that leave the queue in 0.5 s", slices.Max(r.trace("leaky_bucket").AllowedBars[:]), 5)
	for _, algorithm := range bucket.Algorithms() {
		expect.Equal(t, algorithm+" is shown", slices.Contains(algorithms, algorithm), algorithm != "concurrency")
	}
}

func TestExtremeSettingsHaveBoundedWork(t *testing.T) {
	for _, pattern := range []string{"steady", "pages", "flood", "edge"} {
		for _, numbers := range []string{
			"rate=1&burst=1&demand=1", "rate=1000&burst=1&demand=5000", "rate=1000&burst=1&demand=1",
			"rate=1&burst=1000&demand=5000&per=h", "rate=1&burst=1000&demand=1&page=500", "rate=7&burst=13&per=min",
		} {
			changes := numbers + "&pattern=" + pattern
			r := get[result](t, "limit", changes, 200)
			for _, trace := range r.Traces {
				expect.Equal(t, changes+": decided by "+trace.Algorithm, trace.Allowed+trace.Denied, r.Traces[0].Allowed)
				if trace.Allowed == 0 {
					t.Errorf("%s: %s allows nothing", changes, trace.Algorithm)
				}
			}
		}
		for _, pair := range [][2]int64{{1, maxDemand}, {1, 7}, {10, 11}, {999, 1000}} {
			s := scenario{rate: bucket.Per(pair[0], time.Hour), burst: maxBurst, demand: bucket.Per(pair[1], time.Hour),
				pattern: pattern, page: maxPage}
			if n := len(s.arrivals(s.length())); n > 100_000 {
				t.Errorf("%s at %v has %d arrivals", pattern, pair, n)
			}
		}
	}
}

func TestBadSettingsAreNamed(t *testing.T) {
	for lab, all := range map[string][]string{
		"limit": {"rate=0", "rate=", "rate=1.5", "burst=1001", "demand=99999999999999999999", "page=-1", "per=day",
			"pattern=x", "algorithm=concurrency"},
		"mikrotik": {"max-limit=2", "max-limit=NaNM", "burst-limit=2M", "burst-limit=1001M", "burst-threshold=8M",
			"burst-time=0", "burst-time=1500ms", "burst-time=1y"},
	} {
		for _, change := range all {
			name, value, _ := strings.Cut(change, "=")
			p := get[problem](t, lab, change, 400)
			if p.Setting != name || !strings.HasPrefix(p.Message, fmt.Sprintf("%s is %q. It must be ", name, value)) {
				t.Errorf("%s: %+v", change, p)
			}
		}
	}
}

func TestMikroTik(t *testing.T) {
	d := get[download](t, "mikrotik", "", 200)
	expect.Equal(t, "the burst", d.Lasts, 2)
	expect.Equal(t, "the first speeds", [4]float64(d.Speed[:4]), [4]float64{8, 8, 2, 2})
	expect.Equal(t, "the average at 2 s", d.Average[2], d.Threshold)
	expect.Equal(t, "the speed after the pause", d.Speed[resumeSlice], 8)
	expect.Equal(t, "the command", d.Command, "/queue simple add name=burst target=192.168.88.10/32 "+
		"max-limit=2M/2M burst-limit=8M/8M burst-threshold=1M/1M burst-time=16s/16s")

	// The page measures the burst, and "jatah advise" computes it.
	for _, q := range []simpleQueue{
		{16, 17, 16, time.Second}, {512, 1000, 750, 8 * time.Second}, {2000, 4000, 3000, 7 * time.Second},
		{999_999, 1e6, 999_999, 10 * time.Minute}, {16, 1e6, 16, time.Second}, {128, 768, 256, 48 * time.Second},
	} {
		d, err := q.run()
		if err != nil {
			t.Fatal(err)
		}
		want, _ := bucket.AverageBurst(bucket.Spec{BurstRate: bucket.Per(1000*q.burstLimit, time.Second),
			BurstThreshold: bucket.Per(1000*q.threshold, time.Second), BurstTime: q.burstTime}, bucket.Rate{})
		expect.Equal(t, d.Command, d.Lasts, want.Seconds())
	}
}
