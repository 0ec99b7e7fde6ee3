package frameworks

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/jatah-io/jatah"
)

// take decides a request for a store. Many services admit a request if their store fails, so a client must not be able
// to cause an error by hanging up, or by its choice of key. Take has its own timeout.
func take(ctx context.Context, l *jatah.Limiter, key string, cost int64) jatah.Decision {
	return l.Take(context.WithoutCancel(ctx), validKey(key), cost)
}

// validKey hashes the keys that other limiters accept and Jatah rejects.
func validKey(key string) string {
	if key == "" || len(key) > jatah.MaxKey {
		return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(key)))
	}
	return key
}

// capacity returns the tokens of an unused key, for X-RateLimit-Limit. An operator may have replaced the definition
// with one of any algorithm, or with several rates.
func capacity(l *jatah.Limiter) int64 {
	limit := l.Limit()
	if len(limit.Rates) > 0 {
		return slices.MinFunc(limit.Rates, func(a, b jatah.Rate) int { return cmp.Compare(a.Count, b.Count) }).Count
	}
	return cmp.Or(limit.Burst, limit.Rate.Count)
}

// resetTime returns when the remaining tokens are refilled. If there are none, that is when the next request can pass.
func resetTime(d jatah.Decision) time.Time {
	wait := d.RefillAfter
	if !d.OK {
		wait = d.RetryAfter
	}
	const year = 365 * 24 * time.Hour // jatah.Never would overflow a Unix time in nanoseconds
	return time.Now().Add(min(wait, year))
}
