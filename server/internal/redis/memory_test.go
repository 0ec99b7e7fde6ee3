package redis

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

const smallMemory = node.MinMemory

func (r *ports) memory(i int) hybrid.Memory { return r.server(i).node.Engine().Memory() }

// fill sends a command for new keys, until 30 in a row have found memory full.
func (r *ports) fill(format string) {
	c := r.dial(0)
	for i, full := 0, 0; full < 30; i++ {
		if full++; !strings.HasPrefix(c.do(fmt.Sprintf(format, i)), "OOM") {
			full = 0
		}
		if i == 100_000 {
			r.t.Fatalf("%.60s never finds memory full", format)
		}
	}
}

// setLarge is a format for fill, with values of that size.
func setLarge(size int) string {
	return fmt.Sprintf("EVAL return(redis.call('set',KEYS[1],('x'):rep(%d))) 1 %d:%%d", size, size)
}

var largeValues = []string{setLarge(200_000), setLarge(10_000), setLarge(500)}

// newUsers returns how many of n new keys pass a limit at one node.
func (r *ports) newUsers(node int, prefix string, n int) (passed int) {
	l, err := r.server(node).node.Resolve("1/h")
	if err != nil {
		r.t.Fatal(err)
	}
	for i := range n {
		if d := l.Take(r.t.Context(), fmt.Sprint(prefix, i), 1); d.OK && d.Source != jatah.SourceShare {
			passed++
		}
	}
	return passed
}

func TestAFullPortLeavesRoomForLimits(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	longKey := strings.Repeat("k", 1000)
	cases := map[string][]string{
		"large values":   largeValues,
		"long keys":      {"INCR " + strings.Repeat("k", 30_000) + "%d"},
		"long throttles": {"CL.THROTTLE " + longKey + "%d 5 1 3600"},
	}
	for _, name := range scale.Rows(2, "large values", "long throttles", "long keys") {
		t.Run(name, func(t *testing.T) {
			inClusterOf(t, 3, jatah.Config{MaxMemory: smallMemory}, Config{}, func(r *ports) {
				check := func(when string) {
					time.Sleep(time.Second)
					if n := r.newUsers(1, when+longKey, 100); n != 100 {
						t.Errorf("%s: %d of 100 new users pass; %+v", when, n, r.memory(1))
					}
				}
				for _, format := range cases[name] {
					r.fill(format)
				}
				check("full")
				r.restart(2)
				check("restart")
				r.kill(0)
				time.Sleep(5 * time.Second)
				check("crash")
			})
		})
	}
}

func TestOnlyMemoryBoundsTheKeysOfThePort(t *testing.T) {
	const maxKeys = 10
	inClusterOf(t, 1, jatah.Config{MaxKeys: maxKeys, MaxMemory: smallMemory}, Config{}, func(r *ports) {
		c := r.dial(0)
		for i := range 10 * maxKeys {
			c.expect(fmt.Sprintf("INCR k%d -> 1\nCL.THROTTLE t%[1]d 5 1 3600 -> [0 ...", i))
		}
		if n := r.newUsers(0, "user", 2*maxKeys); n != maxKeys {
			t.Errorf("%d keys of a limit fit, want %d", n, maxKeys)
		}
		for _, format := range largeValues {
			r.fill(format)
		}
		for _, format := range []string{"INCR %s", "CL.THROTTLE %s 5 1 3600"} {
			reply := c.do(fmt.Sprintf(format, strings.Repeat("k", 1000)))
			if !strings.Contains(reply, "max_memory") {
				t.Errorf("%s at a full port: %s", format, reply)
			}
		}
	})
}

func TestFullLimitsLeaveRoomForThePort(t *testing.T) {
	for _, bounds := range []jatah.Config{{MaxKeys: 800}, {MaxMemory: smallMemory}} {
		inClusterOf(t, 1, bounds, Config{}, func(r *ports) {
			if r.newUsers(0, strings.Repeat("k", 1000), 10_000) == 10_000 {
				t.Fatal("the memory is not full")
			}
			for i := range 20 {
				r.dial(0).expect(fmt.Sprintf(setLarge(10_000)+" -> OK\nCL.THROTTLE t%[1]d 5 1 60 -> [0 ...", i))
			}
		})
	}
}

func TestAFullPortEndsNoAllowances(t *testing.T) {
	inClusterOf(t, 3, jatah.Config{MaxMemory: smallMemory}, Config{}, func(r *ports) {
		c := r.dial(0)
		l, _ := r.server(0).node.Resolve("1000/s")
		play := func(phase string) (throttled, asked int) {
			for i := range 100 {
				if !strings.HasPrefix(c.do(fmt.Sprintf("CL.THROTTLE %s%d 99 100 60", phase, i)), "OOM") {
					throttled++
				}
				if l.Take(r.t.Context(), fmt.Sprint(i%10), 1).Source != jatah.SourceLocal {
					asked++
				}
				time.Sleep(10 * time.Millisecond)
			}
			return throttled, asked
		}
		play("free")
		time.Sleep(6 * time.Second) // those keys refill
		for _, format := range largeValues {
			r.fill(format)
		}
		r.fill("SET k%d 1")
		play("filled")
		if throttled, asked := play("full"); throttled+asked > 0 {
			t.Errorf("%d throttles pass with full memory, and %d takes of a limit ask their owners", throttled, asked)
		}
	})
}
