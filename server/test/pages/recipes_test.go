package pages

import (
	"cmp"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

const recipesPage = "docs/how-to/replace-your-limiter.md"

// A recipeModel decides the requests of one user as a recipe on Redis does. now is the Unix time in milliseconds.
// The models use no code of Jatah, and have the numbers that the page's comments state.
type recipeModel func(now, cost int64) (allowed bool)

// What a recipe does with the cost of a denied request.
const (
	countsDenied  = true
	ignoresDenied = false
)

// counterModel is INCRBY with EXPIRE on the first use of a Redis key, and DECRBY after a denial unless denials count.
// Redis itself keeps a key for up to a millisecond longer.
func counterModel(redisKey func(now int64) string, deniedCounts bool) recipeModel {
	counts, expires := map[string]int64{}, map[string]int64{}
	return func(now, cost int64) bool {
		key := redisKey(now)
		if now >= expires[key] {
			counts[key], expires[key] = 0, now+60_000
		}
		counts[key] += cost
		allowed := counts[key] <= 100
		if !allowed && !deniedCounts {
			counts[key] -= cost
		}
		return allowed
	}
}

func plainKey(int64) string { return "user:42" }

func keyWithMinute(now int64) string { return fmt.Sprint("user:42:", now/60_000) }

// sortedSetModel has one member for each token, with the time as its score.
func sortedSetModel(deniedCounts bool) recipeModel {
	var scores []int64
	return func(now, cost int64) bool {
		scores = slices.DeleteFunc(scores, func(score int64) bool { return score <= now-60_000 })
		allowed := int64(len(scores))+cost <= 100
		if allowed || deniedCounts {
			scores = append(scores, slices.Repeat([]int64{now}, int(cost))...)
		}
		return allowed
	}
}

// luaBucketModel counts thousandths of a token, so that it has no rounding errors.
func luaBucketModel() recipeModel {
	const capacity, perSecond = 50, 10
	tokens, updated := int64(capacity*1000), int64(0)
	return func(now, cost int64) bool {
		tokens = min(capacity*1000, tokens+(now-updated)*perSecond)
		updated = now
		if tokens < cost*1000 {
			return false
		}
		tokens -= cost * 1000
		return true
	}
}

// throttleModel is the generic cell rate algorithm, with the arguments of CL.THROTTLE.
func throttleModel(maxBurst, count, seconds int64) recipeModel {
	interval := seconds * 1000 / count
	tolerance := interval * (maxBurst + 1)
	var arrival int64 // the theoretical arrival time
	return func(now, quantity int64) bool {
		next := max(arrival, now) + interval*quantity
		if now < next-tolerance {
			return false
		}
		arrival = next
		return true
	}
}

// A recipe is one variant of a recipe on the page.
type recipe struct {
	name         string
	comment      string // stands on the page above the limit that replaces the recipe
	model        func() recipeModel
	maxCost      int64
	chargeDenied bool // the caller charges the cost after a denial, as the page advises
}

func redisRecipes() []recipe {
	const (
		counter = "INCR user:42, then EXPIRE user:42 60 if the count is 1. Deny above 100."
		clock   = "INCR and EXPIRE with the clock's minute in the key, as in user:42:29983212. Deny above 100."
		set     = "A sorted set: ZREMRANGEBYSCORE drops what is 60 s old, " +
			"and ZADD adds the request if ZCARD is below 100."
		lua = "A token bucket in Lua that holds 50 tokens, gains 10 a second, " +
			"and deducts the cost of each allowed request."
		throttle = "CL.THROTTLE user:42 15 30 60"
	)
	incr := func(key func(int64) string, deniedCounts bool) func() recipeModel {
		return func() recipeModel { return counterModel(key, deniedCounts) }
	}
	return []recipe{
		{"INCR", counter, incr(plainKey, countsDenied), 1, false},
		{"INCRBY and DECRBY", counter, incr(plainKey, ignoresDenied), 60, false},
		{"INCRBY", counter, incr(plainKey, countsDenied), 60, true},
		{"INCR by the clock", clock, incr(keyWithMinute, countsDenied), 1, false},
		{"INCRBY and DECRBY by the clock", clock, incr(keyWithMinute, ignoresDenied), 60, false},
		{"INCRBY by the clock", clock, incr(keyWithMinute, countsDenied), 60, true},
		{"sorted set", set, func() recipeModel { return sortedSetModel(ignoresDenied) }, 60, false},
		{"sorted set with ZADD first", set, func() recipeModel { return sortedSetModel(countsDenied) }, 1, true},
		{"bucket in Lua", lua, luaBucketModel, 55, false},
		{"CL.THROTTLE", throttle, func() recipeModel { return throttleModel(15, 30, 60) }, 18, false},
	}
}

// The limit that the page gives for a recipe decides every request as the recipe's model does. Each similar limit
// decides some request differently, which shows that the traffic would reveal a wrong algorithm or setting.
func TestALimitDecidesAsItsRedisRecipe(t *testing.T) {
	scale.SkipIfShort(t)
	limits := limitsByComment(t)
	for comment, limit := range limits {
		if !slices.ContainsFunc(redisRecipes(), func(r recipe) bool { return r.comment == comment }) {
			t.Errorf("%s: the limit %s has no model", recipesPage, limit.Name)
		}
	}
	for _, r := range scale.Rows(1, redisRecipes()...) {
		t.Run(r.name, func(t *testing.T) {
			limit, found := limits[r.comment]
			if !found {
				t.Fatalf("%s has no limit below the comment %q", recipesPage, r.comment)
			}
			scale.Seeds(t, 1, func(t *testing.T, seed uint64) {
				synctest.Test(t, func(t *testing.T) { r.compare(t, limit, seed) })
			})
		})
	}
}

// limitsByComment reads the page's limits as a server does, and returns each under the comment above it.
func limitsByComment(t *testing.T) map[string]jatah.Limit {
	blocks := readPage(t, recipesPage).blocks
	i := slices.IndexFunc(blocks, func(b block) bool { return b.language == "yaml" })
	if i < 0 {
		t.Fatalf("%s has no yaml block", recipesPage)
	}
	text := blocks[i].text
	limits := map[string]jatah.Limit{}
	for _, limit := range fileSetup(t, recipesPage, t.TempDir(), text).server.Limits {
		before, _, _ := strings.Cut(text, "\n  - {name: "+limit.Name+",")
		_, comment, _ := strings.Cut(before[strings.LastIndex(before, "\n")+1:], "# ")
		limits[comment] = limit
	}
	return limits
}

// similarLimits returns the limit under the other algorithms, with one token more and less, and with tokens that
// return a millisecond later and sooner.
func similarLimits(limit jatah.Limit) (similar []jatah.Limit) {
	add := func(name string, change func(*jatah.Limit)) {
		other := limit
		other.Name = name
		change(&other)
		similar = append(similar, other)
	}
	for _, algorithm := range []jatah.Algorithm{
		jatah.TokenBucket, jatah.FixedWindow, jatah.AnchoredWindow, jatah.SlidingWindow, jatah.SlidingLog,
	} {
		if algorithm != cmp.Or(limit.Algorithm, jatah.TokenBucket) {
			add(string(algorithm), func(l *jatah.Limit) { l.Algorithm, l.Burst = algorithm, 0 })
		}
	}
	for name, step := range map[string]int64{"more": 1, "less": -1} {
		shift := time.Duration(step) * time.Millisecond
		if isBucket := limit.Burst > 0; isBucket {
			add(name+"-tokens", func(l *jatah.Limit) { l.Burst += step })
			add(name+"-time", func(l *jatah.Limit) { l.Rate.Per += shift * time.Duration(l.Rate.Count) })
		} else {
			add(name+"-tokens", func(l *jatah.Limit) { l.Rate.Count += step })
			add(name+"-time", func(l *jatah.Limit) { l.Rate.Per += shift })
		}
	}
	return similar
}

// compare sends the same traffic to the model, the limit and the similar limits.
func (r recipe) compare(t *testing.T, limit jatah.Limit, seed uint64) {
	similar := similarLimits(limit)
	node := testnode.Start(t, testnode.Config{Limits: similar}, limit)
	allows := func(l jatah.Limit, cost int64) bool {
		limiter, _ := node.Lookup(l.Name)
		d := limiter.Take(t.Context(), "user:42", cost)
		allowed := d.OK
		if !allowed && d.Err == nil && r.chargeDenied {
			d = limiter.Charge(t.Context(), "user:42", cost)
		}
		if d.Err != nil {
			t.Fatal(d.Err)
		}
		return allowed
	}

	model := r.model()
	for now, cost := range randomTraffic(limit, r.maxCost, seed) {
		time.Sleep(time.Until(time.UnixMilli(now)))
		want := model(now, cost)
		if got := allows(limit, cost); got != want {
			t.Fatalf("at %v, a cost of %d: allowed is %t, but %t in the model", time.Now().UTC(), cost, got, want)
		}
		similar = slices.DeleteFunc(similar, func(l jatah.Limit) bool { return allows(l, cost) != want })
	}
	for _, l := range similar {
		t.Errorf("the similar limit %s has decided as the model too, so the traffic proves too little", l.Name)
	}
}

// randomTraffic yields the Unix time in milliseconds and the cost of each request. The requests come in bursts, and
// many bursts begin within a millisecond of a moment at which tokens return.
func randomTraffic(limit jatah.Limit, maxCost int64, seed uint64) iter.Seq2[int64, int64] {
	random := rand.New(rand.NewPCG(seed, 0))
	capacity, period := limit.Capacity(), limit.Rate.Per.Milliseconds()
	perToken := period / limit.Rate.Count
	return func(yield func(now, cost int64) bool) {
		bursts := []int64{time.Now().UnixMilli() + 1} // when each has begun
		for range 1000 {
			last := bursts[len(bursts)-1]
			recent := bursts[max(0, len(bursts)-1-random.IntN(4))]
			skew := random.Int64N(3) - 1
			choices := []int64{
				last + random.Int64N(period/4),
				last + perToken*(1+random.Int64N(capacity)) + skew, // a bucket gains a token
				recent + period + skew,                             // a recent burst expires
				(last/period+1)*period + skew,                      // a window of the clock ends
				last + perToken*capacity + random.Int64N(period),   // the user is idle
			}
			now := max(last, choices[random.IntN(len(choices))])
			bursts = append(bursts, now)
			largest := []int64{1, maxCost}[random.IntN(2)]
			for left := 1 + random.Int64N(capacity*3/2); left > 0; {
				cost := 1 + random.Int64N(largest)
				if !yield(now, cost) {
					return
				}
				left -= cost
			}
		}
	}
}
