package distributed

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/go-redis/redis_rate/v10"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/jatah-io/jatah/bench/compare/internal/servers"
	"github.com/jatah-io/jatah/bench/compare/report"
)

// redisTargets starts one server, and calls it in two ways.
func redisTargets(ctx context.Context, o report.Options, all *cleanup) ([]target, error) {
	g, err := servers.Redis(ctx, o.Dir)
	if err != nil {
		return nil, err
	}
	all.add(g.Stop)
	db := redis.NewClient(&redis.Options{Addr: g.Addr})
	all.add(db.Close)
	rates := redis_rate.NewLimiter(db)
	gcra := func(ctx context.Context, key string) (bool, error) {
		res, err := rates.Allow(ctx, key, redis_rate.PerSecond(ample))
		return err == nil && res.Allowed == 1, err
	}
	window := func(ctx context.Context, key string) (bool, error) {
		name := "incr:" + key + ":" + strconv.FormatInt(time.Now().Unix(), 10)
		tx := db.TxPipeline()
		count := tx.Incr(ctx, name)
		tx.Expire(ctx, name, 2*time.Second)
		_, err := tx.Exec(ctx)
		return err == nil && count.Val() <= ample, err
	}
	keys, err := firstKeys(ctx, nil)
	setup := "; go-redis at its defaults, " + g.Note
	return []target{
		{name: redisRate, note: "GCRA in a script, Limiter.Allow" + setup, keys: keys, take: gcra, procs: g.Procs},
		{
			name: "redis INCR+EXPIRE", note: "a fixed window of a second, in a transaction" + setup,
			keys: keys, take: window, procs: g.Procs,
		},
	}, err
}

func dialRueidis(addr string) (rueidis.Client, error) {
	return rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{addr}, DisableCache: true})
}

// increx counts each key in a fixed window, with Redis's own command.
func increx(db rueidis.Client, limit redis_rate.Limit) takeFunc {
	seconds := strconv.Itoa(int(limit.Period.Seconds()))
	return func(ctx context.Context, key string) (bool, error) {
		count := db.B().Arbitrary("INCREX").Keys(key).Args("EX", seconds, "ENX").Build()
		reply, err := db.Do(ctx, count).AsIntSlice()
		return err == nil && reply[0] <= int64(limit.Rate), err
	}
}

// dialRedisRate makes the store run the script of redis_rate for each key, in one pipeline.
func (s *store) dialRedisRate(ctx context.Context, limit redis_rate.Limit, all *cleanup) error {
	db := redis.NewClient(&redis.Options{Addr: s.Addr})
	all.add(db.Close)
	s.take = func(ctx context.Context, _ int, keys []string) (int, error) {
		pipe := db.Pipeline()
		rates := redis_rate.NewLimiter(scriptQueue{pipe})
		for _, key := range keys {
			_, _ = rates.Allow(ctx, key, limit) // always errQueued
		}
		sent, err := pipe.Exec(ctx)
		return len(sent), err
	}
	_, err := redis_rate.NewLimiter(db).Allow(ctx, "first", limit) // loads the script
	return err
}

// scriptQueue lets redis_rate, which neither pipelines nor exports its script, add calls to a pipeline.
type scriptQueue struct{ redis.Pipeliner }

var errQueued = errors.New("queued in a pipeline")

// EvalSha queues the call and fails, so that redis_rate does not read a reply that has not arrived.
func (q scriptQueue) EvalSha(ctx context.Context, sha string, keys []string, args ...any) *redis.Cmd {
	q.Pipeliner.EvalSha(ctx, sha, keys, args...)
	return redis.NewCmdResult(nil, errQueued)
}
