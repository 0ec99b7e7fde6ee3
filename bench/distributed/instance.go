package distributed

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	"github.com/go-redis/redis_rate/v10"
	"github.com/redis/go-redis/v9"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bench/internal/servers"
)

// The load of all instances together. No user comes near the limit.
const (
	embeddedUsers     = 50_000
	requestsPerSecond = 3000
	limitPerMinute    = 100
)

// instance configures one process of the suite embedded. Without Redis and Join, it has no limiter.
type instance struct {
	Index, Instances int
	WarmUp, Length   time.Duration
	Addr             string // for the calls of the suite
	Redis            string
	Bind, Join       string
	Mode             jatah.Mode
	Stateless        bool
}

// result is what one instance, or several, did under the load.
type result struct {
	CPU                       time.Duration
	Latencies                 []time.Duration // one for each request
	Waited, Fallbacks, Denied int
}

// limiter is the rate limiter of an instance.
type limiter struct {
	take   func(key string) (allowed, byFallback bool)
	waited func() int // decisions that have waited for another node so far
}

// RunInstance runs the instance that the JSON text describes, and returns only on an error. The instance answers
// GET /ready once its limiter is ready, and GET /load after it has sent its part of the load.
func RunInstance(text string) error {
	var in instance
	if err := json.Unmarshal([]byte(text), &in); err != nil {
		return err
	}
	l, err := in.open(context.Background())
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/ready", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("/load", func(w http.ResponseWriter, _ *http.Request) {
		rng := rand.New(rand.NewPCG(1, uint64(in.Index)))
		in.load(l, rng, in.WarmUp)
		_ = json.NewEncoder(w).Encode(in.load(l, rng, in.Length))
	})
	return http.ListenAndServe(in.Addr, mux)
}

func (in instance) open(ctx context.Context) (limiter, error) {
	l := limiter{take: func(string) (bool, bool) { return true, false }, waited: func() int { return 0 }}
	if in.Redis != "" {
		rates := redis_rate.NewLimiter(redis.NewClient(&redis.Options{Addr: in.Redis}))
		l.take = func(key string) (bool, bool) {
			res, err := rates.Allow(ctx, key, redis_rate.PerMinute(limitPerMinute))
			return err == nil && res.Allowed == 1, false
		}
	}
	if in.Join == "" {
		return l, nil
	}
	node, err := jatah.Start(ctx, jatah.Config{
		Limits: []jatah.Limit{{Name: "ordinary", Rate: jatah.PerMinute(limitPerMinute), Mode: in.Mode}},
		Node:   fmt.Sprint("e", in.Index), Bind: in.Bind, Join: []string{in.Join}, Stateless: in.Stateless,
		Profile: "lan", // as between machines; the default on loopback gossips twice as often
	})
	if err != nil {
		return l, err
	}
	ordinary, _ := node.Lookup("ordinary")
	l.take = func(key string) (bool, bool) {
		d := ordinary.Take(ctx, key, 1)
		return d.OK, d.Source != jatah.SourceLocal && d.Source != jatah.SourceOwner
	}
	// Decision.Source cannot tell, because a node may be the owner itself.
	l.waited = func() int { return int(node.Inspect().Stats().Limits[0].Waited) }
	return l, awaitMembers(ctx, node, in.Instances, time.Now().Add(time.Minute))
}

// load sends requests at random moments, however long their answers take.
func (in instance) load(l limiter, rng *rand.Rand, length time.Duration) (r result) {
	meanGap := float64(in.Instances) * float64(time.Second) / requestsPerSecond
	waitedBefore := l.waited()
	cpuBefore, _ := servers.OwnCPU() // getrusage fails only for invalid arguments
	var mu sync.Mutex
	var calls sync.WaitGroup
	start := time.Now()
	for due := time.Duration(0); due < length; due += time.Duration(rng.ExpFloat64() * meanGap) {
		time.Sleep(due - time.Since(start))
		key := keyName(rng.IntN(embeddedUsers))
		calls.Go(func() {
			sent := time.Now()
			allowed, byFallback := l.take(key)
			took := time.Since(sent)
			mu.Lock()
			defer mu.Unlock()
			r.Latencies = append(r.Latencies, took)
			if byFallback {
				r.Fallbacks++
			} else if !allowed {
				r.Denied++
			}
		})
	}
	calls.Wait()
	cpuAfter, _ := servers.OwnCPU()
	r.CPU = cpuAfter - cpuBefore
	r.Waited = l.waited() - waitedBefore
	return r
}
