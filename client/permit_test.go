package client_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func withJobs(t *testing.T, f func(t *testing.T, jobs *client.Limiter)) {
	synctest.Test(t, func(t *testing.T) {
		limit := jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: 4, TTL: 30 * time.Second}
		f(t, clientOfNode(t, client.Config{}, limit).Limiter("jobs"))
	})
}

func TestAPermitLastsAsLongAsItsJob(t *testing.T) {
	withJobs(t, func(t *testing.T, jobs *client.Limiter) {
		p, _ := jobs.Acquire(t.Context(), key("u"), 0)
		runtime.GC()
		time.Sleep(10*time.Minute + time.Second)
		wantDone(t, "after ten minutes", p, false)
		expect.Equal(t, "held after ten minutes", peek(t, jobs, key("u")).Held, 1)
		expect.Equal(t, "lifetime", time.Until(p.Expires()), 29*time.Second)
		wantError(t, "Release", p.Release(t.Context()), nil)
		wantDone(t, "after the release", p, true)
		time.Sleep(time.Minute)
		expect.Equal(t, "held after the release", peek(t, jobs, key("u")).Held, 0)
	})
}

func TestAShortPermitOutlastsASilentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		healthy := api(node(t, jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: 1, TTL: 5 * time.Second}))
		hosts := newNetwork(t)
		hosts.serve("n1", frozen(healthy, time.Second, time.Hour))
		hosts.serve("n2", healthy)
		jobs := hosts.client(client.Config{}, "n1", "n2").Limiter("jobs")
		p, _ := jobs.Acquire(t.Context(), key("u"), 0)
		time.Sleep(time.Minute)
		wantDone(t, "after a minute", p, false)
		wantError(t, "Release", p.Release(t.Context()), nil)
	})
}

func TestPermitsOfAProgramThatReliesOnExpiry(t *testing.T) {
	withJobs(t, func(t *testing.T, jobs *client.Limiter) {
		ctx := t.Context()
		jobs.Acquire(ctx, key("u"), 0) // never released
		timed, _ := jobs.Acquire(ctx, key("u"), 30*time.Second)
		hung, _ := jobs.Acquire(ctx, key("u"), 0)
		hung.Renew(ctx, 0)
		passedOn, _ := jobs.Acquire(ctx, key("u"), 0)
		passedOn.Renew(ctx, 0)
		wantError(t, "a release by ID", jobs.Permit(key("u"), passedOn.ID()).Release(ctx), nil)
		runtime.GC()
		time.Sleep(31 * time.Second)
		expect.Equal(t, "held", peek(t, jobs, key("u")).Held, 0)
		for _, p := range []*client.Permit{timed, hung, passedOn} {
			wantError(t, "a late release", p.Release(ctx), client.ErrPermit)
		}
	})
}

// afterAnOutage runs f with a job whose permit has expired while no node was reachable. before sees each later request.
func afterAnOutage(t *testing.T, before func(body string), f func(*testing.T, *client.Limiter, *client.Permit)) {
	synctest.Test(t, func(t *testing.T) {
		healthy := api(node(t, jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: 1, TTL: time.Minute}))
		hosts := newNetwork(t)
		stop := hosts.serve("n1", healthy)
		jobs := hosts.client(client.Config{}, "n1").Limiter("jobs")
		job, _ := jobs.Acquire(t.Context(), key("u"), 0)
		defer job.Release(t.Context())
		time.Sleep(19500 * time.Millisecond) // just before the first renewal
		stop()
		time.Sleep(45 * time.Second)
		hosts.serve("n1", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			before(string(body))
			r.Body = io.NopCloser(bytes.NewReader(body))
			healthy.ServeHTTP(w, r)
		}))
		f(t, jobs, job)
	})
}

func TestAJobCountsAgainAfterAnOutage(t *testing.T) {
	afterAnOutage(t, func(string) {}, func(t *testing.T, jobs *client.Limiter, job *client.Permit) {
		for _, wait := range []time.Duration{5 * time.Second, 5 * time.Minute} {
			time.Sleep(wait)
			_, d := jobs.Acquire(t.Context(), key("u"), time.Second)
			expect.Equal(t, "another job is allowed", d.OK, false)
			wantDone(t, "with the replacement", job, true)
		}
		wantError(t, "Release", job.Release(t.Context()), nil)
		time.Sleep(time.Minute)
		expect.Equal(t, "held after the release", peek(t, jobs, key("u")).Held, 0)
	})
}

func TestAJobCountsAgainOnceItsKeyHasRoom(t *testing.T) {
	afterAnOutage(t, func(string) {}, func(t *testing.T, jobs *client.Limiter, job *client.Permit) {
		other, d := jobs.Acquire(t.Context(), key("u"), 0)
		expect.Equal(t, "a job that comes first is allowed", d.OK, true)
		time.Sleep(time.Minute)
		wantError(t, "its Release", other.Release(t.Context()), nil)
		time.Sleep(2 * time.Second)
		wantError(t, "Release of the first job", job.Release(t.Context()), nil)
	})
}

func TestAReleaseAlsoEndsAReplacementThatIsOnItsWay(t *testing.T) {
	var toRelease atomic.Pointer[client.Permit]
	afterAnOutage(t, func(body string) {
		if strings.Contains(body, `"permit"`) { // a renewal or a release
			return
		}
		_ = toRelease.Swap(nil).Release(context.Background()) // ErrPermit, because the permit has expired
	}, func(t *testing.T, jobs *client.Limiter, job *client.Permit) {
		toRelease.Store(job)
		time.Sleep(5 * time.Second)
		expect.Equal(t, "the client has asked for a replacement", toRelease.Load() == nil, true)
		expect.Equal(t, "held", peek(t, jobs, key("u")).Held, 0)
	})
}

func wantDone(t *testing.T, when string, p *client.Permit, want bool) {
	t.Helper()
	expect.Equal(t, "Done is closed "+when, chans.Closed(p.Done()), want)
}

// The upgrade step for a program that hands its permit to another process is to call Renew first.
func TestAPermitThatWasReleasedByItsIDReturnsUnlessItWasPassedOn(t *testing.T) {
	for passedOn, held := range map[bool]int64{true: 0, false: 1} {
		withJobs(t, func(t *testing.T, jobs *client.Limiter) {
			p, _ := jobs.Acquire(t.Context(), key("u"), 0)
			defer p.Release(t.Context())
			if passedOn {
				p.Renew(t.Context(), 0)
			}
			wantError(t, "a release by ID", jobs.Permit(key("u"), p.ID()).Release(t.Context()), nil)
			time.Sleep(5*time.Minute + time.Second) // between two renewals, so that none is in flight when the node stops
			expect.Equal(t, "held", peek(t, jobs, key("u")).Held, held)
			wantDone(t, "afterwards", p, true)
		})
	}
}

// A job that still runs must count again after a node has lost its permit, as in a restart without state.
func TestALostPermitIsReplaced(t *testing.T) {
	for _, isLost := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			hosts := newNetwork(t)
			stop := hosts.serve("n1", api(node(t, oneJob)))
			jobs := hosts.client(client.Config{}, "n1").Limiter("jobs")
			job, _ := jobs.Acquire(t.Context(), key("u"), 0)
			id := job.ID()
			if isLost {
				stop()
				hosts.serve("n1", api(node(t, oneJob)))
			}
			for _, wait := range []time.Duration{11 * time.Second, 5 * time.Minute} { // the first renewal is due in 10 s
				time.Sleep(wait)
				_, d := jobs.Acquire(t.Context(), key("u"), time.Second)
				wantDenied(t, "a second job", d)
				wantDone(t, fmt.Sprint("after ", wait), job, isLost)
			}
			expect.Equal(t, "the ID has changed", job.ID() != id, isLost)
			wantError(t, "Release", job.Release(t.Context()), nil)
		})
	}
}

func TestAReplacementGoesAheadOfLaterWaiters(t *testing.T) {
	afterAnOutage(t, func(string) {}, func(t *testing.T, jobs *client.Limiter, job *client.Permit) {
		other, _ := jobs.Acquire(t.Context(), key("u"), 0)
		time.AfterFunc(10500*ms, func() { other.Release(t.Context()) })
		_, d := jobs.AcquireWait(within(t, time.Minute), key("u"), 0)
		wantError(t, "a later waiter", d.Err, context.DeadlineExceeded)
		wantError(t, "Release of the first job", job.Release(t.Context()), nil)
	})
}

func TestDoneClosesBeforeThePermitExpires(t *testing.T) {
	withJobs(t, func(t *testing.T, jobs *client.Limiter) {
		began := time.Now()
		p, _ := jobs.Acquire(t.Context(), key("u"), 10*time.Second)
		time.AfterFunc(5*time.Second, func() { p.Renew(t.Context(), 10*time.Second) })
		<-p.Done()
		expect.InRange(t, "time until Done", time.Since(began), 14500*ms, 14900*ms)
		expect.Equal(t, "held then", peek(t, jobs, key("u")).Held, 1)

		unknown, renewed := jobs.Permit(key("u"), p.ID()), jobs.Permit(key("u"), p.ID())
		wantDone(t, "by ID", unknown, true)
		renewed.Renew(t.Context(), 0)
		wantDone(t, "by ID, after Renew", renewed, false)
		wantDone(t, "for nil", nil, true)
	})
}

func TestDoneClosesInAnOutageBeforeThePermitExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hosts, n := newNetwork(t), node(t, oneJob)
		hosts.serve("n1", frozen(api(n), time.Second, time.Hour))
		hosts.serve("n2", api(n))
		job, _ := hosts.client(client.Config{}, "n1").Limiter("jobs").Acquire(t.Context(), key("u"), 0)
		<-job.Done()
		expect.Equal(t, "held then", peek(t, hosts.client(client.Config{}, "n2").Limiter("jobs"), key("u")).Held, 1)
		job.Release(t.Context())
		time.Sleep(time.Minute) // for the last renewal
	})
}

func TestPermitsSurviveTheRestartAndTheCrashOfEachNode(t *testing.T) {
	scale.SkipIfQuick(t)
	synctest.Test(t, func(t *testing.T) {
		limit := jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: 1, TTL: 15 * time.Second,
			Fallback: jatah.FallbackWait}
		c := testnode.StartCluster(t, 3, testnode.Config{Limits: []jatah.Limit{limit}})
		hosts, stop := newNetwork(t), map[int]func(){}
		serve := func(host int) { stop[host] = hosts.serve(fmt.Sprint("n", host), api(c.Node(host))) }
		for _, host := range c.Hosts() {
			serve(host)
		}
		jobs := hosts.client(client.Config{}, "n1", "n2", "n3").Limiter("jobs")
		permits := make([]*client.Permit, 12) // so that each node owns some
		for i := range permits {
			permits[i], _ = jobs.AcquireWait(t.Context(), key(fmt.Sprint(i)), 0)
		}
		for _, end := range []func(...int){c.Stop, c.PowerOff} {
			for _, host := range c.Hosts() {
				stop[host]()
				end(host)
				time.Sleep(10 * time.Second)
				c.Net.Heal()
				c.Restart(host)
				serve(host)
				time.Sleep(3 * time.Second)
			}
		}
		for _, p := range permits {
			wantDone(t, "at the end", p, false)
			wantError(t, "Release", p.Release(t.Context()), nil)
		}
	})
}

func TestAPermitSurvivesTheRestartOfALoneNodeWithState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hosts, cfg := newNetwork(t), testnode.Config{Node: "n1", StateDir: t.TempDir()}
		first := testnode.Start(t, cfg, oneJob)
		stop := hosts.serve("n1", api(first))
		job, _ := hosts.client(client.Config{}, "n1").Limiter("jobs").Acquire(t.Context(), key("u"), 0)
		time.Sleep(9 * time.Second)
		stop()
		first.Close()
		time.Sleep(15 * time.Second)
		hosts.serve("n1", api(testnode.Start(t, cfg, oneJob)))
		time.Sleep(time.Minute)
		wantDone(t, "after the restart", job, false)
		wantError(t, "Release", job.Release(t.Context()), nil)
	})
}
