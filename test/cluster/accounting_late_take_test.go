package cluster_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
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

// slowDownAnOwner delays all packets to a peer or server by more than a take waits, until end is called. That node is
// never one of the first two instances of a fleet of three.
func slowDownAnOwner(f *testnode.Cluster) (end func()) {
	return f.DelayTo(3, f.Hosts(), 60*time.Millisecond, 120*time.Millisecond)
}

// loginLimits are those of docs/how-to/login.md.
var loginLimits = []jatah.Limit{
	{Name: "login", Rate: jatah.PerHour(5), Fallback: jatah.FallbackWait},
	{Name: "login-address", Rate: jatah.PerHour(50), Fallback: jatah.FallbackWait},
	{Name: "login-account", Rate: jatah.PerMinute(6), Burst: 100, Fallback: jatah.FallbackWait},
}

// A login tries a user's correct password at the i-th instance, and returns the HTTP status.
type login func(i int, user string) (status int)

func loginByMiddleware(f *testnode.Cluster) login {
	var sites []http.Handler
	for i, node := range f.Replicas() {
		var limits []middleware.RuleLimit
		for _, l := range loginLimits {
			limits = append(limits,
				middleware.RuleLimit{Limiter: f.At(i, l.Name), Key: middleware.ByHeader("User"), Counts: middleware.Failures})
		}
		sites = append(sites, siteWith(f.T, node, limits...))
	}
	return func(i int, user string) int { return postAs(sites[i], user, "/login", "").Code }
}

func loginByHTTPAPI(f *testnode.Cluster) login {
	var apis []http.Handler
	for _, node := range f.Replicas() {
		apis = append(apis, httpapi.New(node, httpapi.Config{}))
	}
	return func(i int, user string) int {
		var takes []string
		for _, l := range loginLimits {
			takes = append(takes, fmt.Sprintf(`{"limit":%q,"key":%q}`, l.Name, user))
		}
		return postAs(apis[i], user, "/v1/take-all", `{"takes":[`+strings.Join(takes, ",")+`]}`).Code
	}
}

// Thirty users know their passwords, and try again every two seconds while they get 503. If those attempts stayed
// counted, the users would have to wait for twelve minutes.
func TestASlowNodeLocksNobodyOutOfALogin(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	ways := map[string]func(*testnode.Cluster) login{"middleware": loginByMiddleware, "HTTP": loginByHTTPAPI}
	for name, open := range ways {
		t.Run(name, func(t *testing.T) {
			inFleets(t, 3, loginLimits, func(f *testnode.Cluster) {
				try := open(f)
				time.AfterFunc(15*time.Second, slowDownAnOwner(f))
				var lockedOut, failedOften atomic.Int64
				var users sync.WaitGroup
				for i := range 30 {
					time.Sleep(67 * time.Millisecond)
					users.Go(func() {
						user, failures := fmt.Sprint("user", i), 0
						status := try(i%2, user)
						for ; status == http.StatusServiceUnavailable; status = try(i%2, user) {
							if failures++; failures == 5 {
								failedOften.Add(1)
							}
							time.Sleep(2 * time.Second)
						}
						if status != http.StatusOK {
							lockedOut.Add(1)
						}
					})
				}
				users.Wait()
				expect.InRange(f.T, "users who failed five times", failedOften.Load(), 1, 30)
				expect.Equal(f.T, "users who are locked out", lockedOut.Load(), 0)
			})
		})
	}
}

// The guide to budgets says not to refund a take that has failed with an error, so Jatah must do that.
func TestEstimatesThatFailAtASlowNodeCostNothing(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	const customers, estimate = 24, 4000
	monthly := func(name, parent string, count int64) jatah.Limit {
		return jatah.Limit{Name: name, Parent: parent, Rate: jatah.Per(count, 30*24*time.Hour),
			Algorithm: jatah.FixedWindow, Calendar: jatah.CalendarMonth, Mode: jatah.Strict, Fallback: jatah.FallbackWait}
	}
	// Each customer has a parent of its own, so that the slow node owns some parents and some children.
	limits := []jatah.Limit{monthly("budget", "", 1_000_000)}
	for i := range customers {
		parent := fmt.Sprint("parent-", i)
		limits = append(limits, monthly(parent, "", 2_000_000), monthly(fmt.Sprint("child-", i), parent, 1_000_000))
	}
	inFleets(t, 3, limits, func(f *testnode.Cluster) {
		end := slowDownAnOwner(f)
		allowed, failed := map[string]int64{}, map[string]int{}
		for i := range 5 * customers {
			key := fmt.Sprint(i % customers)
			for _, limit := range []string{"budget", "child-" + key} {
				kind, _, _ := strings.Cut(limit, "-")
				if f.At(i%2, limit).Take(f.T.Context(), key, estimate).OK {
					allowed[kind] += estimate
				} else {
					failed[kind]++
				}
			}
			time.Sleep(50 * time.Millisecond)
		}
		end()
		time.Sleep(5 * time.Second)
		counted := map[string]int64{}
		for i := range customers {
			key := fmt.Sprint(i)
			counted["budget"] += limittest.Peek(f.T, f.At(0, "budget"), key).Spent
			counted["child"] += limittest.Peek(f.T, f.At(0, "child-"+key), key).Spent
			counted["parent"] += limittest.Peek(f.T, f.At(0, "parent-"+key), "parent-"+key).Spent
		}
		allowed["parent"] = allowed["child"]
		expect.InRange(f.T, "failed takes", min(failed["budget"], failed["child"]), 1, 5*customers)
		expect.Equal(f.T, "tokens that count", counted, allowed)
	})
}

func TestTakesThatFailAtASlowNodeDoNotUseUpTheDay(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	const users = 12
	login := jatah.Limit{Name: "login", Rates: []jatah.Rate{jatah.PerMinute(5), jatah.PerDay(20)},
		Fallback: jatah.FallbackWait}
	inFleets(t, 3, []jatah.Limit{login}, func(f *testnode.Cluster) {
		end := slowDownAnOwner(f)
		allowed := int64(testnode.Spray(5*users, 3*time.Second/(5*users), func(i int) jatah.Decision {
			return f.At(i%2, "login").Take(f.T.Context(), fmt.Sprint(i%users), 1)
		}).Allowed())
		end()
		time.Sleep(5 * time.Second)
		var counted int64
		for i := range users {
			counted += limittest.Peek(f.T, f.At(0, "login"), fmt.Sprint(i)).Spent
		}
		expect.InRange(f.T, "allowed takes", allowed, 1, 5*users-1)
		expect.Equal(f.T, "tokens of the day that count", counted, allowed)
	})
}
