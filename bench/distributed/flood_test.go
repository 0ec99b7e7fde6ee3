package distributed

import (
	"context"
	"errors"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestAccountOf(t *testing.T) {
	r := rule{"r", 10, time.Second, 5}
	at := func(seconds ...float64) (ds []time.Duration) {
		for _, s := range seconds {
			ds = append(ds, time.Duration(s*float64(time.Second)))
		}
		return ds
	}
	for _, one := range []struct {
		name                 string
		admissions           []time.Duration
		length               time.Duration
		bound, overAdmission float64
	}{
		{"nothing", nil, time.Second, 15, 0},
		{"the burst at once", at(0, 0, 0, 0, 0), 0, 5, 0},
		{"two more", at(0, 0, 0, 0, 0, 0, 0), 0, 5, 2},
		{"the burst and what was refilled, in any order", at(0.2, 0, 0, 0.1, 0, 0, 0), 200 * time.Millisecond, 7, 0},
		{"a full bucket does not get fuller", at(1, 1, 1, 1, 1, 1, 1, 1), time.Second, 15, 3},
		{"debt is repaid before the next over-admission", at(0, 0, 0, 0, 0, 0, 0, 0.3, 0.3), 300 * time.Millisecond, 8, 2},
	} {
		a := accountOf(r, one.length, one.admissions)
		if a.admitted != len(one.admissions) || math.Abs(a.bound-one.bound) > 1e-9 ||
			math.Abs(a.overAdmission-one.overAdmission) > 1e-9 {
			t.Errorf("%s: %+v, want bound %v, over-admission %v", one.name, a, one.bound, one.overAdmission)
		}
	}
}

// bucket is an exact limiter.
type bucket struct {
	mu     sync.Mutex
	tokens float64
	at     time.Time
}

func (b *bucket) take() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	if b.at.IsZero() {
		b.tokens = float64(tight.burst)
	} else {
		b.tokens = min(float64(tight.burst), b.tokens+float64(tight.rate)*now.Sub(b.at).Seconds())
	}
	b.at = now
	if b.tokens < 1-1e-6 {
		return false
	}
	b.tokens--
	return true
}

func TestFloodCountsWhatLimitersAdmit(t *testing.T) {
	const length = 5 * time.Second
	exact := new(bucket)
	var each [3]bucket
	var mu sync.Mutex
	var offered int
	windows := make(map[int64]int)
	for _, one := range []struct {
		name                         string
		take                         func(client int) (answer, error)
		ratio, overAdmission         float64
		ratioWide, overAdmissionWide float64 // how far off they may be
	}{
		{"an exact bucket", func(int) (answer, error) { return one(exact.take()), nil }, 1, 0, 0.01, 0.01},
		{"a bucket for each client", func(c int) (answer, error) { return one(each[c].take()), nil }, 3,
			2 + 2*length.Seconds(), 0.01, 0.01},
		{"the first 1500, half of them by a fallback", func(int) (answer, error) {
			mu.Lock()
			defer mu.Unlock()
			offered++
			if a := one(offered <= 1500); offered%2 == 1 {
				return a, nil
			} else {
				return a.asFallback(), nil
			}
		}, 0.25, 0.45, 0.001, 0.01}, // at 30 000/s the 1500 take 50 ms, in which 50 are refilled
		{"windows of a second", func(int) (answer, error) {
			mu.Lock()
			defer mu.Unlock()
			windows[time.Now().Unix()]++
			return one(windows[time.Now().Unix()] <= int(tight.rate)), nil
		}, 1, 0.93, 0.01, 0.05}, // six windows are touched in five seconds, the first of them only at its end
	} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(930 * time.Millisecond) // the bubble's clock begins with a whole second
			target := &target{name: one.name, clients: 3, batch: 1,
				take: func(_ context.Context, client int, keys []string) (answer, error) {
					if len(keys) != 1 || keys[0] != "k" {
						t.Errorf("requested %q", keys)
					}
					return one.take(client)
				}}
			l := load{clients: 3, callers: 8, perSecond: 10_000, length: length}
			s, admissions, took, err := flood(t.Context(), target, l, "k")
			if err != nil {
				t.Fatal(err)
			}
			if took > length || took < length-time.Millisecond { // the last question is before the end
				t.Errorf("%s: took %v, want %v", one.name, took, length)
			}
			if n := 3 * 10_000 * int(length.Seconds()); math.Abs(float64(s.calls)/float64(n)-1) > 0.001 {
				t.Errorf("%s: %d calls, want %d", one.name, s.calls, n)
			}
			a := accountOf(tight, took, admissions)
			if overAdmission := a.overAdmission / float64(tight.burst); math.Abs(a.ratio()-one.ratio) > one.ratioWide ||
				math.Abs(overAdmission-one.overAdmission) > one.overAdmissionWide {
				t.Errorf("%s: ratio %v, over-admission %v; want %v, %v",
					one.name, a.ratio(), overAdmission, one.ratio, one.overAdmission)
			}
		})
	}
}

func TestFloodOfALimiterThatFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gone := errors.New("gone")
		target := &target{
			name: "fails", take: func(context.Context, int, []string) (answer, error) { return answer{}, gone },
		}
		if _, _, _, err := flood(t.Context(), target, load{3, 8, 1000, time.Second}, "k"); !errors.Is(err, gone) {
			t.Errorf("error %v, want %v", err, gone)
		}
	})
}

func TestFloodEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		target := &target{
			name: "any", take: func(context.Context, int, []string) (answer, error) { return one(true), nil },
		}
		_, _, took, err := flood(ctx, target, load{3, 8, 1000, time.Minute}, "k")
		if !errors.Is(err, context.DeadlineExceeded) || took != 300*time.Millisecond {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

func TestFloodRunsInShortForm(t *testing.T) {
	set := runShort(t, Flood())
	for _, peer := range []string{
		"jatah strict", "jatah auto", "jatah split", "jatah HTTP auto", "redis_rate", "redis INCR+EXPIRE",
		"redis token bucket",
	} {
		got, ok := set.Median("flood", "admitted", "admitted/limit", peer)
		overAdmission, _ := set.Median("flood", "worst interval", "over-admission/burst", peer)
		offered, _ := set.Median("flood", "offered", "offered/s", peer)
		if !ok || got <= 0 || offered <= 0 {
			t.Errorf("%s: admitted/limit %v, offered/s %v", peer, got, offered)
		}
		t.Logf("%-24s admitted/limit %.3f, over-admission/burst %.3f, offered/s %.0f", peer, got, overAdmission, offered)
	}
	// These checks hold on any machine, for Jatah and for peers that count exactly in one process.
	for _, peer := range []string{"redis_rate", "redis token bucket", "jatah strict", "jatah auto", "jatah split"} {
		if got, _ := set.Median("flood", "admitted", "admitted/limit", peer); got > 1.01 {
			t.Errorf("%s admitted %v of its limit", peer, got)
		}
	}
}
