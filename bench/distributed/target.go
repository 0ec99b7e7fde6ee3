package distributed

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/jatah-io/jatah/bench/internal/servers"
	"github.com/jatah-io/jatah/internal/testkit/proc"
)

// rule is the limit that a target enforces, per key.
type rule struct {
	name  string // of the limit, where the peer names them
	rate  int64  // tokens in each period
	per   time.Duration
	burst int64
}

func (r rule) perSecond() float64 { return float64(r.rate) / r.per.Seconds() }

// ample never denies, so that all peers do the same work.
var ample = rule{"ample", 1_000_000_000, time.Second, 1_000_000_000}

// tight is the limit for floods.
var tight = rule{"tight", 1000, time.Second, 1000}

// answer holds the decisions of one call.
type answer struct {
	allowed int
	denied  int
	// Decisions by fallback, while the owner was unresponsive. The counts above do not include them.
	fallbackAllowed int
	fallbackDenied  int
}

// asFallback returns the same decisions, counted as those of a fallback.
func (a answer) asFallback() answer {
	return answer{fallbackAllowed: a.allowed, fallbackDenied: a.denied}
}

func (a answer) byFallback() int { return a.fallbackAllowed + a.fallbackDenied }

func (a answer) plus(b answer) answer {
	a.allowed += b.allowed
	a.denied += b.denied
	a.fallbackAllowed += b.fallbackAllowed
	a.fallbackDenied += b.fallbackDenied
	return a
}

func one(allowed bool) answer {
	if allowed {
		return answer{allowed: 1}
	}
	return answer{denied: 1}
}

// target is one way to call one peer.
type target struct {
	name    string
	note    string
	clients int // that take knows
	batch   int // keys of one call
	// keys are the keys that a caller uses. The first client's node owns none of them.
	keys []string
	// take decides one token for each of the keys, through one client.
	take func(ctx context.Context, client int, keys []string) (answer, error)
	// procs are the processes that work for it, besides this one.
	procs []*proc.Process
}

const keysInUse = 1000

// keyName: all targets draw from the same names in the same order.
func keyName(i int) string { return fmt.Sprintf("user:%d", 10_000+i) }

// firstKeys returns the first names that want accepts. A nil want accepts all. Errors are retried for a while, because
// an owner may be late on a busy machine.
func firstKeys(ctx context.Context, want func(key string) (bool, error)) ([]string, error) {
	keys := make([]string, 0, keysInUse)
	for i := 0; len(keys) < keysInUse; i++ {
		if i == 100*keysInUse {
			return nil, fmt.Errorf("distributed: among %d keys only %d are owned by another node", i, len(keys))
		}
		key := keyName(i)
		if want != nil {
			ok, err := want(key)
			for tries := 0; err != nil && tries < 50 && ctx.Err() == nil; tries++ {
				sleep(ctx, 20*time.Millisecond)
				ok, err = want(key)
			}
			if err != nil {
				return nil, fmt.Errorf("distributed: who owns %s: %w", key, err)
			}
			if !ok {
				continue
			}
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// drawn returns the order of a caller's keys, which is the same for all targets. The end repeats the beginning, so a
// batch can start anywhere.
func (t *target) drawn() []string {
	const length = 8192
	r := rand.New(rand.NewPCG(1, 2))
	order := make([]string, length+t.batch)
	for i := range length {
		order[i] = t.keys[r.IntN(len(t.keys))]
	}
	copy(order[length:], order)
	return order
}

// caller takes keys in turn.
type caller struct {
	t     *target
	order []string
	at    int
}

// callersOf makes n callers of the first client, which begin at different places.
func callersOf(t *target, n int) []*caller {
	order := t.drawn()
	cs := make([]*caller, n)
	for i := range cs {
		cs[i] = &caller{t, order, i * 997 % (len(order) - t.batch)}
	}
	return cs
}

func (c *caller) call(ctx context.Context) (answer, error) {
	if c.at >= len(c.order)-c.t.batch {
		c.at = 0
	}
	keys := c.order[c.at : c.at+c.t.batch]
	c.at += c.t.batch
	return c.t.take(ctx, 0, keys)
}

// cpu is the processor time used so far by this process and those of the target.
func (t *target) cpu() (time.Duration, error) {
	own, err := servers.OwnCPU()
	if err != nil {
		return 0, err
	}
	others, err := servers.CPU(t.procs)
	return own + others, err
}
