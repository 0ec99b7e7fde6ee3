package operation

import (
	"math"
	"math/rand/v2"
	"time"
)

// This file has the load for two rules that an outage tests: a flood keeps to a node's share, and the owners count what
// the fallback has admitted.

// floodOneInstance sends five times the rate of a new key for a minute.
//
// The requests come at a steady pace, unlike those of the abusers. A share can fill up between two volleys, and the
// instance may then forget the key and give it the whole limit again. Here a share holds at least two tokens, because
// there are at most 20 nodes, and the flood takes each token long before the next one has refilled.
func (s *simulation) floodOneInstance() {
	u := s.newUser("flooder", steadyFlood, false)
	u.sticky, u.at = true, s.running(mainService)[0]
	s.repeat(u, time.Minute, 0, func(*rand.Rand) time.Duration {
		s.traffic.Go(func() { s.send(u, false) })
		return time.Second / 10
	})
}

// checkFlood checks "Fallbacks": under local, a node uses its share for a key once it "has denied it over a burst of
// tokens in this outage, and more than it has admitted". From then on, the key gets at most ⌈b/n⌉ + r·t/n there.
//
// The flood sends 10/s against 2/s with a burst of 40. After 13 s, the instance has admitted 66 requests and denied 67.
// In the remaining 47 s, the whole limit would admit about 94 more. One of two instances may admit 20 + 47 = 67, and
// one of ten 4 + 9 = 13.
func (s *simulation) checkFlood(u *user) {
	from, to := u.history[0].sent, u.history[len(u.history)-1].done
	outage := s.during(from, to)[0]
	q, n := outage.releases[0].quotas(u)[0], float64(outage.sizes[0].sharers[mainService])
	var admitted, denied int64
	for _, r := range u.history {
		if r.admitted() {
			admitted += r.cost
		} else {
			denied += r.cost
		}
		if denied <= max(q.burst, admitted) {
			continue
		}
		got := u.tokens(from, to, func(later *request) bool { return later.sent > r.done && later.admitted() })
		if share := math.Ceil(float64(q.burst)/n) + q.refill(r.done, to)/n; got > share {
			s.fail("a flood got %v tokens after %.3f, want a share of at most %.2f\n%s",
				got, r.done.Seconds(), share, u.story(to))
		}
		return
	}
	s.fail("a flood was never denied more than it was admitted\n%s", u.story(to))
}

// spendDuringOutage lets new keys ask for a quarter, a half and all of a daily quota, each at one of the given
// processes. Without any, each key uses all instances.
//
// An owner deducts the refill since the first take from the report of each instance. For 100/day and 100 s, that is
// 0.12 tokens each, so nine reports give the key a whole token. checkReplays does not allow that
// token. So only sticky keys may spend early, and the others must spend as the outage ends.
func (s *simulation) spendDuringOutage(at ...*process) {
	for i, part := range []int64{4, 2, 1} {
		u := s.newUser("spender", "export", false)
		if u.sticky = len(at) > 0; u.sticky {
			u.at = at[i%len(at)]
		}
		for range s.release.quotas(u)[0].burst / part {
			s.traffic.Go(func() { s.send(u, false) })
			time.Sleep(time.Millisecond)
		}
		s.spenders = append(s.spenders, u)
	}
}

// checkReplays checks "Isolated nodes": "When the fault ends, the node reports to the owner what its fallback has
// admitted", and "slow rates count in full". That also holds for servers that have lost their state, because no
// instance stops during an outage.
//
// So a key that got 50 tokens of 100/day from the fallback gets at most 50 more, plus the bound of a healthy cluster.
// The refill adds less than one token, because that takes 14 minutes. checkKey checks that the key gets no less.
func (s *simulation) checkReplays() {
	for _, u := range s.spenders {
		q, began := s.release.quotas(u)[0], s.now()
		replayed := u.tokens(0, began, func(r *request) bool { return r.admitted() && r.byFallback() })
		var got int64
		for got <= q.burst && s.send(u, false).admitted() {
			got++
		}
		left := max(0, float64(q.burst)-replayed) + q.refill(u.history[0].sent, s.now())
		if most := left + float64(s.bucketOf(u, periods{s.period()}, 0).Excess); float64(got) > most {
			s.fail("a key got %v tokens in an outage and %d after it, want at most %.2f after it\n%s",
				replayed, got, most, u.story(s.now()))
		}
	}
	s.spenders = nil
}
