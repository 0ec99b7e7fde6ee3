package distributed

import (
	"context"
	"strconv"
	"time"

	"github.com/go-redis/redis_rate/v10"
	"github.com/redis/go-redis/v9"

	"github.com/jatah-io/jatah/bench/internal/servers"
	"github.com/jatah-io/jatah/bench/report"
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
		{redisRate, "GCRA in a script, Limiter.Allow" + setup, keys, gcra, g.Procs},
		{"redis INCR+EXPIRE", "a fixed window of a second, in a transaction" + setup, keys, window, g.Procs},
	}, err
}
