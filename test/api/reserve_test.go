package api_test

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// Each row asks for a second token, when the limit has had only one.
func TestReserveNeverExceedsMaxWait(t *testing.T) {
	bucket := jatah.Limit{Name: "api", Rate: jatah.PerSecond(1)}
	queue := jatah.Limit{Name: "api", Rate: jatah.PerSecond(1), Algorithm: jatah.LeakyBucket, Queue: 10}
	window := jatah.Limit{Name: "api", Rate: jatah.PerSecond(1), Algorithm: jatah.FixedWindow}
	for _, c := range []struct {
		name    string
		limit   jatah.Limit
		maxWait time.Duration
		delay   time.Duration // 0: denied
	}{
		{"bucket", bucket, time.Second, time.Second},
		{"bucket, any delay", bucket, jatah.Never, time.Second},
		{"bucket, too late", bucket, time.Second - 1, 0},
		{"queue", queue, time.Second, time.Second},
		{"queue, no delay", queue, 0, 0},
		{"queue, a deadline that has passed", queue, -time.Hour, 0},
		{"window", window, time.Hour, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			alone(t, c.limit, func(t *testing.T, _ *jatah.Node, l *jatah.Limiter) {
				expect.Has(t, "first", l.Reserve(t.Context(), "k", 1, c.maxWait),
					expect.Values{"OK": true, "Delay": time.Duration(0)})
				d := l.Reserve(t.Context(), "k", 1, c.maxWait)
				expect.Is(t, "error", d.Err, nil)
				expect.Has(t, "second", d, expect.Values{"OK": c.delay > 0, "Delay": c.delay})
			})
		})
	}
}

func TestReserveRejectsWhatTakeRejects(t *testing.T) {
	alone(t, jatah.Limit{Name: "api", Rate: jatah.PerSecond(1)}, func(t *testing.T, n *jatah.Node, l *jatah.Limiter) {
		ctx := t.Context()
		unknown, _ := n.Lookup("unknown")
		expect.Is(t, "empty key", l.Reserve(ctx, "", 1, time.Hour).Err, jatah.ErrInvalid)
		expect.Is(t, "negative cost", l.Reserve(ctx, "k", -1, time.Hour).Err, jatah.ErrInvalid)
		expect.Is(t, "unknown limit", unknown.Reserve(ctx, "k", 1, time.Hour).Err, jatah.ErrUnknownLimit)
		expect.Equal(t, "cost above the burst", l.Reserve(ctx, "k", 2, time.Hour).RetryAfter, jatah.Never)
	})
}
