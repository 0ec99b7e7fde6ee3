package client_test

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
)

func TestPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := perSecond("api", 10, 1)
		limit.Plans = map[string]jatah.Quota{"daily": {Rate: jatah.PerDay(1000)}}
		api := clientOfNode(t, client.Config{}, limit).Limiter("api")
		for pause, want := range map[time.Duration]time.Duration{
			-time.Hour: 0, 0: 0, time.Microsecond: ms, time.Minute: time.Minute, client.Never: 24 * time.Hour,
		} {
			wantError(t, pause, api.Pause(t.Context(), key("acme", pause.String()), pause), nil)
			expect.Equal(t, "the wait", api.Take(t.Context(), key("acme", pause.String()), 1).RetryAfter, want)
		}
		wantBadField(t, api.Plan("daily").Pause(t.Context(), key("u"), time.Minute), "limit")
	})
}

// sharing returns a client of a destination that asks for a pause, and the pauses that the client has shared so far.
func sharing(t *testing.T, retryAfter string, err error) (c *http.Client, shared func() []time.Duration) {
	pauses := make(chan time.Duration, 100)
	c = paced(t, direct(func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(10 * ms)
		says(429, "", "Retry-After", retryAfter)(w, r)
	}), client.TransportConfig{
		Retry: client.Retry{Attempts: 1, MaxRetryAfter: time.Minute},
		Pause: func(_ context.Context, _ string, d time.Duration) error {
			pauses <- d.Truncate(time.Second)
			return err
		},
	})
	return c, func() (all []time.Duration) {
		for synctest.Wait(); len(pauses) > 0; {
			all = append(all, <-pauses)
		}
		return all
	}
}

// throttleThree sends three requests that are under way together.
func throttleThree(t *testing.T, c *http.Client) {
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() { wantGet(t, c, "http://one/", 429) })
		time.Sleep(ms)
	}
	wg.Wait()
}

func TestATransportSharesAPauseOnce(t *testing.T) {
	for retryAfter, want := range map[string]time.Duration{"30": 30 * time.Second, "86400": time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			c, shared := sharing(t, retryAfter, nil)
			throttleThree(t, c)
			expect.Equal(t, "shared pauses", shared(), []time.Duration{want})
		})
	}
}

func TestATransportLogsAndRepeatsAPauseThatHasFailed(t *testing.T) {
	var log testlog.Log
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(log.Logger())
	synctest.Test(t, func(t *testing.T) {
		c, shared := sharing(t, "30", client.ErrUnavailable)
		throttleThree(t, c)
		expect.Equal(t, "calls of Pause", len(shared()), 3)
		expect.Equal(t, "warnings", log.CountErrors(slog.LevelWarn, client.ErrUnavailable), 1)
	})
}
