package client_test

import (
	"bytes"
	"context"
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
	"github.com/jatah-io/jatah/internal/testkit/expect"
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
		expect.Equal(t, "held after ten minutes", peek(t, jobs, key("u")).Held, 1)
		expect.Equal(t, "lifetime", time.Until(p.Expires()), 29*time.Second)
		wantError(t, "Release", p.Release(t.Context()), nil)
		time.Sleep(time.Minute)
		expect.Equal(t, "held after the release", peek(t, jobs, key("u")).Held, 0)
	})
}

func TestAShortPermitOutlastsASilentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		healthy := api(node(t, jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: 1, TTL: 5 * time.Second}))
		hosts := newNetwork(t)
		silentFrom := time.Now().Add(time.Second)
		hosts.serve("n1", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if time.Now().Before(silentFrom) {
				healthy.ServeHTTP(w, r)
				return
			}
			io.Copy(io.Discard, r.Body) // or the server would not notice a hang-up
			unresponsive(w, r)
		}))
		hosts.serve("n2", healthy)
		jobs := hosts.client(client.Config{}, "n1", "n2").Limiter("jobs")
		p, _ := jobs.Acquire(t.Context(), key("u"), 0)
		time.Sleep(time.Minute)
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

func TestAPermitThatWasReleasedByItsIDStaysReleased(t *testing.T) {
	withJobs(t, func(t *testing.T, jobs *client.Limiter) {
		p, _ := jobs.Acquire(t.Context(), key("u"), 0)
		wantError(t, "a release by ID", jobs.Permit(key("u"), p.ID()).Release(t.Context()), nil)
		time.Sleep(5 * time.Minute)
		expect.Equal(t, "held", peek(t, jobs, key("u")).Held, 0)
		wantError(t, "a late release", p.Release(t.Context()), client.ErrPermit)
	})
}
