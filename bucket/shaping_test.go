package bucket

import (
	"math/big"
	"testing"
	"time"
)

// depart takes one token and returns when it departs, in seconds after t0.
func depart(m *key, now int64) (float64, bool) {
	if !spend(m, now, 1) {
		return 0, false
	}
	return float64(now-t0)/1e9 + m.rule.Delay(m.state, m.now).Seconds(), true
}

func TestQueueSpacesDeparturesAndDeniesImmediately(t *testing.T) {
	s := specMinute("leaky_bucket", 5)
	s.Queue = 5
	m := &key{rule: mustCompile(t, s)}
	for i := range 6 {
		if at, ok := depart(m, t0); !ok || at != float64(12*i) {
			t.Errorf("request %d departs at %v, %v", i, at, ok)
		}
	}
	if _, ok := depart(m, t0); ok || m.wait(1) != 12*time.Second {
		t.Errorf("the seventh: %v, wait %v", ok, m.wait(1))
	}
}

func TestRequestBeyondMaxWaitIsNotQueued(t *testing.T) {
	m := &key{rule: mustCompile(t, Spec{Algorithm: "leaky_bucket", Rates: []Rate{Per(1, time.Second)},
		Queue: 10, MaxWait: 4 * time.Second})}
	for i := range 5 {
		if at, ok := depart(m, t0); !ok || at != float64(i) {
			t.Errorf("request %d departs at %v, %v", i, at, ok)
		}
	}
	if _, ok := depart(m, t0); ok || m.wait(1) != time.Second {
		t.Errorf("a wait of 5 s: %v, wait %v", ok, m.wait(1))
	}
	if at, ok := depart(m, t0+second); !ok || at != 5 {
		t.Errorf("a second later it departs at %v, %v", at, ok)
	}
}

func TestABucketOfTheSameSizeDoesNotDelay(t *testing.T) {
	s := specMinute("token_bucket", 5)
	s.Burst = 6
	m := &key{rule: mustCompile(t, s)}
	if got := spendMany(m, t0, 7); got != 6 || m.wait(1) != 12*time.Second {
		t.Errorf("%d pass, then wait %v", got, m.wait(1))
	}
}

// queueModel is a reference model of the queue: a list of departures.
type queueModel struct {
	gap     *big.Rat // ns between departures
	queue   int64
	maxWait int64
	last    []*big.Rat // all departures
}

// offer returns when n tokens that arrive together would have departed, or false.
func (q *queueModel) offer(now, n int64, take bool) (*big.Rat, bool) {
	next := rat(now)
	if len(q.last) > 0 {
		next = larger(next, sum(q.last[len(q.last)-1], q.gap))
	}
	// Compute the backlog in fractional tokens, as the bucket does. A token leaves it one gap after it departs.
	backlog := new(big.Rat).Quo(minus(next, rat(now)), q.gap)
	if q.queue > 0 && sum(backlog, rat(n)).Cmp(rat(1+q.queue)) > 0 {
		return nil, false
	}
	end := sum(next, times(rat(n-1), q.gap))
	if q.maxWait > 0 && minus(end, rat(now)).Cmp(rat(q.maxWait)) > 0 {
		return nil, false
	}
	if take {
		for i := range n {
			q.last = append(q.last, sum(next, times(rat(i), q.gap)))
		}
	}
	return end, true
}

func TestQueueAgreesWithAListOfDepartures(t *testing.T) {
	rnd := source()
	allowed, delayed, denied := 0, 0, 0
	for range 100 {
		s := Spec{Algorithm: "leaky_bucket", Rates: []Rate{Per(1+rnd.Int64N(50),
			time.Duration(1+rnd.Int64N(int64(time.Minute))))}}
		gap := big.NewRat(int64(s.Rates[0].Per), s.Rates[0].Count)
		if gap.Cmp(rat(1)) < 0 {
			continue
		}
		q := &queueModel{gap: gap}
		if rnd.IntN(3) > 0 {
			s.Queue = 1 + rnd.Int64N(20)
		}
		if rnd.IntN(3) > 0 || s.Queue == 0 { // whole gaps, so that both decide on the same fraction
			s.MaxWait = s.Rates[0].Per * time.Duration(1+rnd.Int64N(4))
		}
		q.queue, q.maxWait = s.Queue, int64(s.MaxWait)
		m := &key{rule: mustCompile(t, s)}
		now := t0 + rnd.Int64N(int64(day))
		for range 60 {
			switch rnd.IntN(3) {
			case 0:
				now += rnd.Int64N(whole(gap, false)*4 + 2)
			case 1:
				m.now = now
				now += int64(m.wait(1)) + rnd.Int64N(3) - 1
			}
			n := 1 + rnd.Int64N(3)
			m.now = now
			if m.state.Updated > now {
				continue
			}
			_, may := q.offer(now, n, false)
			if got := m.tokens() >= float64(n); got != may {
				t.Fatalf("%+v: %d tokens at %d: %v, want %v; %v free", s, n, now, got, may, m.tokens())
			}
			if !may {
				denied++
				w := m.wait(n)
				if _, ok := q.offer(now+int64(w), n, false); w != Never && !ok {
					t.Fatalf("%+v: %d tokens at %d still do not pass after %v", s, n, now, w)
				}
				if _, ok := q.offer(now+int64(min(w, Never/4))-1, n, false); ok {
					t.Fatalf("%+v: %d tokens at %d pass earlier than after %v", s, n, now, w)
				}
				continue
			}
			end, _ := q.offer(now, n, true)
			m.charge(n)
			d := m.rule.Delay(m.state, m.now)
			if allowed++; d > 0 {
				delayed++
			}
			if want := ceil(minus(end, rat(now))).Int64(); int64(d) != want {
				t.Fatalf("%+v: %d tokens at %d depart after %d, want %d", s, n, now, d, want)
			}
		}
	}
	if allowed < 1000 || delayed < 500 || denied < 500 {
		t.Errorf("%d allowed, %d of them delayed, %d denied: too few", allowed, delayed, denied)
	}
}

// saturate takes tokens as soon as it can for a time, and returns how many in each second.
func saturate(m *key, from int64, seconds int) []int {
	got := make([]int, seconds)
	for now := from; ; {
		m.now = now
		if w := m.wait(1); w > 0 {
			if now += int64(w); now >= from+int64(seconds)*second {
				return got
			}
			continue
		}
		m.charge(1)
		got[(now-from)/second]++
	}
}

func TestABurstByAverageLastsAsTheFormulaSays(t *testing.T) {
	s := Spec{
		Algorithm: "burst_average", Rates: []Rate{Per(2, time.Second)},
		BurstRate: Per(8, time.Second), BurstThreshold: Per(1, time.Second), BurstTime: 16 * time.Second,
	}
	m := &key{rule: mustCompile(t, s)}
	got := saturate(m, t0, 40)
	for i, n := range got {
		want := 2
		if i < 2 { // 1/s * 16 s / 8/s
			want = 8
		}
		if n != want {
			t.Errorf("second %d: %d, want %d", i, n, want)
		}
	}
	// After being idle for burst_time, it bursts again.
	m.now = t0 + 40*second
	reset := m.reset()
	m.now = t0 + 40*second + int64(reset) - 1
	if m.reset() == 0 {
		t.Error("as new too early")
	}
	again := t0 + 40*second + int64(reset)
	m.now = again
	if m.reset() != 0 || reset > 17*time.Second {
		t.Errorf("not as new after %v", reset)
	}
	if got := saturate(m, again, 3); got[0] != 8 || got[1] != 8 || got[2] != 2 {
		t.Errorf("the second burst: %v", got)
	}
}

func TestALoadBelowTheThresholdKeepsItsBurst(t *testing.T) {
	s := Spec{
		Algorithm: "burst_average", Rates: []Rate{Per(2, time.Second)}, Burst: 4,
		BurstRate: Per(8, time.Second), BurstThreshold: Per(1, time.Second), BurstTime: 16 * time.Second,
	}
	m := &key{rule: mustCompile(t, s)}
	for i := range int64(20) { // 4 at once each 8 s: half the threshold
		if got := spendMany(m, t0+i*8*second, 4); got != 4 {
			t.Fatalf("only %d pass", got)
		}
		if w := m.wait(1); w != 125*time.Millisecond {
			t.Fatalf("the next token comes after %v, not at the burst rate", w)
		}
	}
}
