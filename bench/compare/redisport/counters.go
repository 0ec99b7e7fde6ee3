package redisport

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/jatah-io/jatah/internal/envelope"
)

// batch is the number of counters that one command sets or reads.
const batch = 1000

// counter is what the clients know of one key.
type counter struct {
	checked  int        // its value at the last check
	answered []interval // the increments since then
	doubts   int        // calls since then that failed, and may have counted
}

func keyOf(i int) string { return "user:" + strconv.Itoa(i) }

func (c *counter) record(call interval, err error) {
	switch {
	case err == nil:
		c.answered = append(c.answered, call)
	case !redis.HasErrorPrefix(err, "TRYAGAIN"):
		c.doubts++
	}
}

// compare returns how many answered increments a value lacks, and how long before the crash the first of them was
// answered. It fails if the crash does not explain the value. crash is zero if there was none.
func (c *counter) compare(value int, crash interval) (lost int, age time.Duration, err error) {
	want := c.checked + len(c.answered)
	most := want + 2*c.doubts
	var before []interval
	for _, call := range c.answered {
		if call.from.Before(crash.to) {
			before = append(before, call)
		}
	}
	if len(before) > 0 && before[len(before)-1].to.After(crash.from) {
		most++ // a command that is under way when its owner dies may count twice
	}
	lost = max(0, want-value)
	if value > most || lost > len(before) {
		return 0, 0, fmt.Errorf("is %d, but should be %d; %d more calls failed", value, want, c.doubts)
	}
	if lost > 0 {
		age = crash.from.Sub(before[len(before)-lost].to)
	}
	if age > envelope.ReplicationLag {
		return 0, 0, fmt.Errorf("has lost a change from %v before the crash", age)
	}
	return lost, age, nil
}

// fill sets each counter to 1.
func (t *trial) fill(ctx context.Context) error {
	if err := t.group.Settle(ctx); err != nil {
		return err
	}
	begin := time.Now()
	for first := 0; first < len(t.counters); first += batch {
		pipe := t.ports[0].Pipeline()
		for i := first; i < min(first+batch, len(t.counters)); i++ {
			pipe.Set(ctx, keyOf(i), 1, time.Hour)
			t.counters[i].checked = 1
		}
		if _, err := pipe.Exec(ctx); err != nil {
			return fmt.Errorf("setting counter %d: %w", first, err)
		}
	}
	fmt.Fprintf(t.out, "%d counters were set in %.1f s. %d clients send one INCR at a time, to any running node.\n",
		len(t.counters), time.Since(begin).Seconds(), writers)
	return nil
}

// check reads every counter, and compares it with the answers that the clients got.
func (t *trial) check(ctx context.Context) error {
	keys := make([]string, len(t.counters))
	for i := range keys {
		keys[i] = keyOf(i)
	}
	var i, lost int
	var oldest time.Duration
	for some := range slices.Chunk(keys, batch) {
		values, err := t.ports[0].MGet(ctx, some...).Result()
		if err != nil {
			return fmt.Errorf("reading counter %d: %w", i, err)
		}
		for _, reply := range values {
			text, _ := reply.(string)
			value, _ := strconv.Atoi(text) // a missing key counts as 0
			n, age, err := t.counters[i].compare(value, t.crash)
			if err != nil {
				return fmt.Errorf("the counter %s %w", keys[i], err)
			}
			lost += n
			oldest = max(oldest, age)
			t.counters[i] = counter{checked: value}
			i++
		}
	}
	fmt.Fprintf(t.out, "  all %d counters were read: %d increments are lost", i, lost)
	if lost > 0 {
		fmt.Fprintf(t.out, ", the oldest from %v before the crash", oldest.Round(time.Millisecond))
	}
	fmt.Fprintln(t.out)
	return nil
}
