package cluster_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

func perTenSeconds(n int64) jatah.Limit {
	return jatah.Limit{Name: "api", Rate: jatah.Per(n, 10*time.Second)}
}

// withPeers runs a test beside peers whose code defines the limits.
func withPeers(t *testing.T, count int, limits []jatah.Limit, test func(t *testing.T, f *fleet, peers []instance)) {
	withFleet(t, testnode.Config{Expect: count}, func(t *testing.T, f *fleet) {
		var peers []instance
		for i, node := range f.servers() {
			for _, l := range limits {
				mustDefine(t, node, l)
			}
			api, _ := node.Lookup("api")
			peers = append(peers, instance{api, node, i + 1})
		}
		test(t, f, peers)
	})
}

// statedHeaders makes a request under l, and returns the response's status and headers.
func statedHeaders(l *jatah.Limiter) (int, http.Header) {
	w := httptest.NewRecorder()
	middleware.Limit(l, middleware.ByIP)(http.NotFoundHandler()).ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
	return w.Code, w.Header()
}

// statedKey is the address that httptest gives its requests.
const statedKey = "192.0.2.1"

func TestAnInstanceInTheMinorityStatesTheEnforcedQuota(t *testing.T) {
	scale.SkipIfQuick(t)
	window := func(n int64, per time.Duration) jatah.Limit {
		return jatah.Limit{Algorithm: jatah.FixedWindow, Rate: jatah.Per(n, per)}
	}
	withPlan := func(n int64) jatah.Limit {
		return jatah.Limit{Rate: jatah.PerHour(5), Plans: map[string]jatah.Quota{"pro": {Rate: jatah.PerHour(n)}}}
	}
	strict := jatah.Limit{Rate: jatah.PerMinute(5), Mode: jatah.Strict}
	withOverride := strict
	withOverride.Overrides = []jatah.Override{{Key: statedKey, Rate: jatah.PerMinute(30)}}
	several := jatah.Limit{Rates: []jatah.Rate{jatah.PerMinute(30), jatah.PerDay(500)}}
	cases := map[string]struct {
		old, next jatah.Limit // the key gets 30 tokens under old
		plan      string
	}{
		"higher":    {old: perMinute(30), next: perMinute(300)},
		"lower":     {old: perMinute(30), next: perMinute(3)},
		"period":    {old: window(30, time.Hour), next: window(30, time.Minute)},
		"algorithm": {old: window(30, time.Hour), next: perMinute(300)},
		"plan":      {old: withPlan(30), next: withPlan(300), plan: "pro"},
		"rates":     {old: several, next: perMinute(300)},
		"override":  {old: withOverride, next: strict},
	}
	withFleet(t, testnode.Config{}, func(t *testing.T, f *fleet) {
		var old, next []jatah.Limit
		for name, c := range cases {
			c.old.Name, c.next.Name = name, name
			old, next = append(old, c.old), append(next, c.next)
		}
		majority := f.deploy(2, old...)[0].node
		minority := f.deploy(1, next...)[0].node
		for name, c := range cases {
			under := func(n *jatah.Node) *jatah.Limiter {
				return limittest.Plan(t, limittest.Resolve(n, name), c.plan)
			}
			l := under(minority)
			var got http.Header
			for passed := range 32 { // the last denials are cached
				var status int
				status, got = statedHeaders(l)
				expect.Equal(t, name+": denied", status == http.StatusTooManyRequests, passed >= 30)
				expect.Equal(t, name+": limit", got.Get("X-RateLimit-Limit"), "30")
				expect.InRange(t, name+": remaining", atoi64(got.Get("X-RateLimit-Remaining")), int64(25-passed), 29)
			}
			for range 3 { // these use the cached denial too
				all := minority.TakeAll(t.Context(), []jatah.Request{{Limiter: l, Key: statedKey, Cost: 1}})
				expect.Equal(t, name+": remaining in TakeAll", all.Decisions[0].Remaining, 0)
			}
			_, want := statedHeaders(under(majority))
			expect.Equal(t, name+": policy", got.Get("RateLimit-Policy"), want.Get("RateLimit-Policy"))
			if got, want := l.LimitFor(statedKey), under(majority).LimitFor(statedKey); !testnode.Equal(got, want) {
				t.Errorf("%s: LimitFor: got %+v, want %+v", name, got, want)
			}
		}
		time.Sleep(2 * time.Second) // so that Explain has to ask the owner
		enforced := map[string]string{}
		for _, e := range explainKey(t, majority, statedKey).Explanations {
			enforced[e.Limit] = e.Quota
		}
		for _, e := range explainKey(t, minority, statedKey).Explanations {
			expect.Equal(t, e.Limit+": explained quota", e.Quota, enforced[e.Limit])
			expect.Equal(t, e.Limit+": names both", strings.Contains(strings.Join(e.Text, " "), "This node has"), true)
		}
		expect.Equal(t, "explanations", len(enforced), len(cases))
	})
}

func atoi64(text string) (n int64) {
	_, _ = fmt.Sscan(text, &n)
	return n
}

// Among peers, each key has the quota of its owner.
func TestPeersStateTheQuotaOfEachKeysOwner(t *testing.T) {
	withPeers(t, 3, []jatah.Limit{perMinute(30)}, func(t *testing.T, _ *fleet, peers []instance) {
		canary := peers[2].node
		_, err := canary.Redefine(perMinute(300))
		expect.Is(t, "Redefine", err, nil)
		time.Sleep(time.Second)
		for i := range 30 {
			key, l, want := fmt.Sprint("user", i), peers[i%3], int64(30)
			if limittest.Peek(t, peers[0].Limiter, key).Owner == canary.Name() {
				want = 300
			}
			d := l.Take(t.Context(), key, 1)
			expect.Equal(t, "burst", l.LimitFor(key).Burst, want)
			expect.InRange(t, "remaining", d.Remaining, want/2, want-1)
		}
	})
}

func TestAnInstanceStatesItsOwnQuotaOnceThatIsEnforced(t *testing.T) {
	scale.SkipIfQuick(t)
	withFleet(t, testnode.Config{}, func(t *testing.T, f *fleet) {
		wantLimit := func(when string, in instance, want string) {
			status, head := statedHeaders(in.Limiter)
			expect.Equal(t, when+", the status", status, http.StatusNotFound)
			expect.Equal(t, when+", the limit", head.Get("X-RateLimit-Limit"), want)
		}
		blue, green := f.deploy(2, perTenSeconds(30)), f.deploy(1, perTenSeconds(300))
		wantLimit("in the minority", green[0], "30")
		f.stop(blue...)
		time.Sleep(2 * time.Second)
		wantLimit("after the deployment", green[0], "300")
		blue = f.deploy(1, perTenSeconds(30))
		wantLimit("during the rollback", blue[0], "300")
		f.stop(green...)
		time.Sleep(2 * time.Second)
		wantLimit("after the rollback", blue[0], "30")
	})
}

func TestTheHTTPAPIStatesTheEnforcedQuota(t *testing.T) {
	scale.SkipIfQuick(t)
	withFleet(t, testnode.Config{}, func(t *testing.T, f *fleet) {
		f.deploy(2, perMinute(30))
		api := httpapi.New(f.deploy(1, perMinute(300))[0].node, httpapi.Config{})
		for call, body := range map[string]string{
			"take":     `{"limit":"api","key":"a"}`,
			"take-all": `{"takes":[{"limit":"api","key":"b"}]}`,
			"batch":    `{"takes":[{"limit":"api","key":"c"}],"headers":true}`,
		} {
			w := postAs(api, "", "/v1/"+call, body)
			if got := fmt.Sprint(w.Header(), w.Body); !strings.Contains(got, "q=30;") {
				t.Errorf("%s: got %s, want a policy of 30", call, got)
			}
		}
	})
}

func TestTheFallbackStatesItsOwnQuota(t *testing.T) {
	scale.SkipIfQuick(t)
	withFleet(t, testnode.Config{}, func(t *testing.T, f *fleet) {
		f.deploy(2, perMinute(30))
		canary := f.deploy(1, perMinute(300))[0]
		canary.Take(t.Context(), "ada", 1)
		f.isolate(canary)
		expect.Equal(t, "source", canary.Take(t.Context(), "ada", 20).Source, jatah.SourceFallback)
		expect.Equal(t, "burst", canary.LimitFor("ada").Burst, 300)
	})
}

// A client who reaches all replicas gains nothing from one with a higher limit, such as a forgotten one.
func TestOneReplicaDoesNotRaiseTheLimit(t *testing.T) {
	scale.SkipIfQuick(t)
	withFleet(t, testnode.Config{}, func(t *testing.T, f *fleet) {
		app := append(f.deploy(2, perTenSeconds(30)), f.deploy(1, perTenSeconds(300))...)
		expect.InRange(t, "admitted in 3 s", f.send(app, "abuser", 600, 5*time.Millisecond).Allowed(), 30, 40)
	})
}

// The replies to a canary are longer than its batches expect.
func TestABurstAtACanaryNeedsNoFallback(t *testing.T) {
	long := jatah.Limit{Name: "api", Algorithm: jatah.FixedWindow, Calendar: "day", Rate: jatah.PerDay(30),
		Timezone: "America/Argentina/Buenos_Aires"}
	withPeers(t, 3, []jatah.Limit{long}, func(t *testing.T, _ *fleet, peers []instance) {
		canary, err := peers[2].node.Redefine(perMinute(300))
		expect.Is(t, "Redefine", err, nil)
		time.Sleep(time.Second)
		calls := testnode.RouteTo(t, canary).Spray("%d", 2000, 0)
		expect.Equal(t, "denied, or decided by the fallback", calls.Denied()+calls.ByFallback(), 0)
	})
}
