package clients

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/go-redis/redis_rate/v10"
	"github.com/redis/go-redis/v9"
)

// goLimiter is a limiter in the Go application.
type goLimiter interface {
	take(ctx context.Context, key string, window time.Duration) (answer, error)
	Reset(ctx context.Context, key string) error
}

// counter is the fixed window that many teams write themselves.
type counter struct{ *redis.Client }

func (c counter) take(ctx context.Context, key string, window time.Duration) (answer, error) {
	pipe := c.Pipeline()
	count := pipe.Incr(ctx, key)
	pipe.ExpireNX(ctx, key, window)
	left := pipe.TTL(ctx, key)
	_, err := pipe.Exec(ctx)
	return answer{count.Val() <= limit, fmt.Sprint(max(limit-count.Val(), 0)), left.Val()}, err
}

func (c counter) Reset(ctx context.Context, key string) error { return c.Del(ctx, key).Err() }

type redisRate struct{ *redis_rate.Limiter }

func (limiter redisRate) take(ctx context.Context, key string, window time.Duration) (answer, error) {
	result, err := limiter.Allow(ctx, key, redis_rate.Limit{Rate: limit, Burst: limit, Period: window})
	if err != nil {
		return answer{}, err
	}
	return answer{result.Allowed > 0, fmt.Sprint(result.Remaining), result.RetryAfter}, nil
}

// startGo starts the Go application, and returns its address.
func startGo(t *testing.T, fronts []string) []string {
	mux := http.NewServeMux()
	for node, address := range fronts {
		db := redis.NewClient(&redis.Options{Addr: address})
		t.Cleanup(func() { db.Close() })
		for name, limiter := range map[string]goLimiter{
			"go-redis":   counter{db},
			"redis_rate": redisRate{redis_rate.NewLimiter(db)},
		} {
			route(mux, fmt.Sprintf("/%s/%d/{window}", name, node), limiter)
		}
	}
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return []string{server.Listener.Addr().String()}
}

func route(mux *http.ServeMux, path string, limiter goLimiter) {
	mux.HandleFunc("GET "+path, func(w http.ResponseWriter, r *http.Request) {
		window, _ := time.ParseDuration(r.PathValue("window") + "s")
		a, err := limiter.take(r.Context(), r.Header.Get("X-User"), window)
		w.Header().Set("X-RateLimit-Remaining", a.remaining)
		w.Header().Set("Retry-After", fmt.Sprint(int(a.retryAfter.Seconds())))
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		} else if !a.allowed {
			w.WriteHeader(http.StatusTooManyRequests)
		}
	})
	mux.HandleFunc("DELETE "+path, func(w http.ResponseWriter, r *http.Request) {
		if err := limiter.Reset(r.Context(), r.Header.Get("X-User")); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
}
