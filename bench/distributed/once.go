package distributed

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/jatah-io/jatah/bench/internal/servers"
	"github.com/jatah-io/jatah/bench/report"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/proc"
)

const onceDoc = `A million users, each once, under a limit of 5 a day. Three nodes are called in turn, over HTTP or
at their Redis ports. They keep each key twice, and one Redis keeps it once. The servers are new for each measurement,
and 12 callers call them at once. Single requests are measured with a tenth of the users.

Processor time and memory are those of all servers together, without the callers, until a second after the last answer.
The 13 bytes of the key are subtracted once. Counted memory is what the servers report (jatah_memory_bytes,
used_memory). Resident memory includes garbage that Go has not collected yet.`

const (
	onceCallers = 12
	onceKeyLen  = len("user:00000000")

	onceHTTP      = "jatah, HTTP"
	onceRedisPort = "jatah, Redis port"
)

// Once is the suite of keys that are used once.
func Once() report.Suite {
	return report.Suite{
		Name: "once", Doc: onceDoc, Baseline: onceHTTP, Modules: modules[1:2], Run: runOnce,
		Summary: report.Summary{
			Title: "Three nodes beside Redis: each key once",
			Conditions: "Processor time and memory of all servers, for each new key.\n" +
				"Three nodes keep each key twice. Their Redis ports get INCR and EXPIRE, as the one Redis does.",
			Ours: []string{onceHTTP, onceRedisPort}, Others: []string{"redis"},
			Columns: []report.Column{
				{Label: "µs, single requests", Case: "processor time batch=1", Unit: "µs"},
				{Label: "µs, batches of 100", Case: "processor time batch=100", Unit: "µs"},
				{Label: "resident bytes", Case: "resident memory batch=100", Unit: "B/key"},
			},
		},
	}
}

// A store is a target whose servers say how many bytes they hold.
type store struct {
	target
	counted func() (float64, error)
}

type openStore func(ctx context.Context, dir string, batch int, all *cleanup) (*store, error)

func runOnce(ctx context.Context, o report.Options, emit func(report.Sample)) error {
	turns := []struct{ batch, users int }{{100, 1_000_000}, {1, 100_000}}
	if o.Short {
		turns = turns[:1]
		turns[0].users = 20_000
		o.Rounds = 1
	}
	for range o.Rounds {
		for _, c := range turns {
			for _, open := range []openStore{threeNodes, threeRedisPorts, oneRedis} {
				var all cleanup
				s, err := open(ctx, o.Dir, c.batch, &all)
				if err == nil {
					err = s.measure(ctx, c.users, emit)
				} else if errors.Is(err, exec.ErrNotFound) && o.Short {
					o.Log("Redis is left out: %v", err)
					continue
				}
				if err = errors.Join(err, all.run()); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (s *store) measure(ctx context.Context, users int, emit func(report.Sample)) error {
	before, err := s.usage()
	if err != nil {
		return err
	}
	got, err := s.takeEach(ctx, users)
	if err != nil {
		return err
	}
	sleep(ctx, time.Second) // backups get their records
	after, err := s.usage()
	if err != nil {
		return err
	}
	perUser := func(name, unit string, sum float64) {
		emit(report.Sample{Case: name, Peer: s.name, Note: s.note, Unit: unit, Plain: unit == "%",
			Params: map[string]float64{"batch": float64(s.batch)}, Values: []float64{sum / float64(users)}})
	}
	perUser("processor time", "µs", report.Micros(after.cpu-before.cpu))
	perUser("denied or decided by a fallback", "%", 100*float64(users-got.allowed))
	if s.batch > 1 {
		keys := float64(users * onceKeyLen)
		perUser("counted memory", "B/key", after.counted-before.counted-keys)
		perUser("resident memory", "B/key", after.resident-before.resident-keys)
	}
	return nil
}

// takeEach takes one token for each user.
func (s *store) takeEach(ctx context.Context, users int) (sum answer, err error) {
	var callers sync.WaitGroup
	var answers [onceCallers]answer
	var errs [onceCallers]error
	for c := range onceCallers {
		callers.Go(func() {
			keys := make([]string, s.batch)
			for first := c * s.batch; first < users && errs[c] == nil; first += onceCallers * s.batch {
				for i := range keys {
					keys[i] = fmt.Sprintf("user:%08d", first+i)
				}
				got, err := s.take(ctx, c%s.clients, keys)
				answers[c] = answers[c].plus(got)
				errs[c] = err
			}
		})
	}
	callers.Wait()
	for _, a := range answers {
		sum = sum.plus(a)
	}
	return sum, errors.Join(errs[:]...)
}

// usage is what the servers of a store have used so far.
type usage struct {
	cpu               time.Duration
	counted, resident float64
}

func (s *store) usage() (u usage, err error) {
	for _, p := range s.procs {
		cpu, err := p.CPU()
		if err != nil {
			return u, err
		}
		resident, err := p.Resident()
		if err != nil {
			return u, err
		}
		u.cpu += cpu
		u.resident += float64(resident)
	}
	u.counted, err = s.counted()
	return u, err
}

func startThreeNodes(ctx context.Context, dir string, all *cleanup) (*servers.Group, error) {
	return startNodes(ctx, dir, 3, []string{"daily=5/24h"}, all)
}

func threeNodes(ctx context.Context, dir string, batch int, all *cleanup) (*store, error) {
	g, err := startThreeNodes(ctx, dir, all)
	if err != nil {
		return nil, err
	}
	clients, err := clientsOf(g)
	if err != nil {
		return nil, err
	}
	t := target{name: onceHTTP, note: g.Note, clients: len(clients), batch: batch, procs: g.Procs}
	t.take = httpBatch(clients, "daily")
	if batch == 1 {
		t.take = httpTake(clients, "daily")
	}
	return &store{t, func() (float64, error) { return countedByNodes(ctx, g) }}, nil
}

func clientsOf(g *servers.Group) (clients []*client.Client, err error) {
	for _, addr := range g.HTTP {
		c, err := client.New(client.Config{Addrs: []string{"http://" + addr}, Timeout: 10 * time.Second})
		if err != nil {
			return nil, fmt.Errorf("distributed: %w", err)
		}
		clients = append(clients, c)
	}
	return clients, nil
}

func countedByNodes(ctx context.Context, g *servers.Group) (sum float64, err error) {
	for _, addr := range g.HTTP {
		bytes, err := proc.Metric(ctx, addr, "jatah_memory_bytes")
		if err != nil {
			return 0, err
		}
		sum += bytes
	}
	return sum, nil
}

func threeRedisPorts(ctx context.Context, dir string, batch int, all *cleanup) (*store, error) {
	g, err := startThreeNodes(ctx, dir, all)
	if err != nil {
		return nil, err
	}
	t, _ := counting(onceRedisPort, g, g.Redis, batch, all)
	return &store{t, func() (float64, error) { return countedByNodes(ctx, g) }}, nil
}

func oneRedis(ctx context.Context, dir string, batch int, all *cleanup) (*store, error) {
	g, err := servers.Redis(ctx, dir)
	if err != nil {
		return nil, err
	}
	all.add(g.Stop)
	t, dbs := counting("redis", g, []string{g.Addr}, batch, all)
	return &store{t, func() (float64, error) {
		return strconv.ParseFloat(dbs[0].InfoMap(ctx, "memory").Item("Memory", "used_memory"), 64)
	}}, nil
}

// counting is a target that sends INCR and EXPIRE for each key. It has one client for each address.
func counting(name string, g *servers.Group, addrs []string, batch int, all *cleanup) (t target, dbs []*redis.Client) {
	for _, addr := range addrs {
		db := redis.NewClient(&redis.Options{Addr: addr})
		all.add(db.Close)
		dbs = append(dbs, db)
	}
	t = target{name: name, note: "INCR and EXPIRE in a pipeline; " + g.Note, clients: len(dbs), batch: batch,
		procs: g.Procs}
	t.take = func(ctx context.Context, client int, keys []string) (answer, error) {
		pipe := dbs[client].Pipeline()
		for _, key := range keys {
			pipe.Incr(ctx, key)
			pipe.Expire(ctx, key, 24*time.Hour)
		}
		_, err := pipe.Exec(ctx)
		return answer{allowed: len(keys)}, err
	}
	return t, dbs
}
