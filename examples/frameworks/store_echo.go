package frameworks

import (
	"context"
	"math"
	"strconv"

	"github.com/labstack/echo/v5"

	"github.com/jatah-io/jatah"
)

// EchoStore is a store for echo's RateLimiter middleware. The matching algorithm is jatah.TokenBucket.
type EchoStore struct{ Limiter *jatah.Limiter }

// Allow counts one request. Older versions of echo need only this method.
func (s EchoStore) Allow(key string) (bool, error) {
	d := take(context.Background(), s.Limiter, key, 1)
	return d.OK, d.Err
}

// AllowContext is like Allow, and also sets the headers that echo's own store sets.
func (s EchoStore) AllowContext(c *echo.Context, key string) (bool, error) {
	d := take(c.Request().Context(), s.Limiter, key, 1)
	if d.Err != nil {
		return false, d.Err
	}
	header := c.Response().Header()
	header.Set("X-RateLimit-Limit", strconv.FormatInt(capacity(s.Limiter), 10))
	header.Set("X-RateLimit-Remaining", strconv.FormatInt(d.Remaining, 10))
	if !d.OK && d.RetryAfter != jatah.Never {
		header.Set("Retry-After", strconv.Itoa(int(math.Ceil(d.RetryAfter.Seconds()))))
	}
	return d.OK, nil
}
