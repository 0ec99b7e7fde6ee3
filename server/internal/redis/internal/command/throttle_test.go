package command

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace/keyspacetest"
)

// gcra is the textbook algorithm, without expiry or care for overflow. tat is the theoretical arrival time.
type gcra struct{ tat time.Duration }

func (g *gcra) reply(now, interval time.Duration, capacity, quantity int) string {
	seconds := func(d time.Duration) float64 { return math.Ceil(d.Truncate(time.Millisecond).Seconds()) }
	after := func(tokens int) time.Duration { return g.tat + time.Duration(tokens)*interval }
	g.tat = max(g.tat, now)
	horizon := now + time.Duration(capacity)*interval
	limited, retry := 1, -1.0
	if after(quantity) <= horizon {
		limited, g.tat = 0, after(quantity)
	} else if quantity <= capacity {
		retry = seconds(after(quantity) - horizon)
	}
	remaining := 0
	for after(remaining+1) <= horizon {
		remaining++
	}
	return fmt.Sprintf("*5 :%d :%d :%d :%.0f :%.0f", limited, capacity, remaining, retry, seconds(g.tat-now))
}

func TestThrottleAgreesWithAModel(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	tx := &keyspacetest.Tx{Time: 1000e9}
	var model gcra
	for range 200 { // the parameters change while the key is in use
		maxBurst, count, period := random.IntN(10), 1+random.IntN(1<<random.IntN(17)), 1+random.IntN(10)
		interval := time.Duration(period) * time.Second / time.Duration(count)
		for range 30 {
			pauses := []time.Duration{0, 0, 1, interval - 1, interval, 3 * interval, (model.tat - time.Duration(tx.Time)) / 2}
			tx.Advance(max(0, pauses[random.IntN(len(pauses))]))
			quantity := random.IntN(4)
			want := model.reply(time.Duration(tx.Time), interval, maxBurst+1, quantity)
			expect(t, tx, fmt.Sprint("CL.THROTTLE k ", maxBurst, count, period, quantity), want)
			if t.Failed() {
				return
			}
		}
		tx.Advance(time.Duration(random.IntN(2)) * time.Minute)
	}
}

func TestThrottleAtTheEdgesOfItsNumbers(t *testing.T) {
	const largest = "9223372036854775807"
	tx := &keyspacetest.Tx{Time: 1000e9}
	for _, args := range []string{"-1 1 1", "1 -1 1", "1 1 -1", "1 1 " + largest, largest + " 1 1", "2305843009 1 1"} {
		expect(t, tx, "CL.THROTTLE k "+args, "-"+errInteger)
	}
	expect(t, tx, "CL.THROTTLE k 1 1000000001 1", "-ERR the rate is above...")
	expect(t, tx, "CL.THROTTLE k 1 1 1 "+largest, "*5 :1 :2 :2 :-1 :0")
	expect(t, tx, "CL.THROTTLE k 2305843008 1 1 2305843009", "*5 :0 :2305843009 :0 :-1 :2305843009")
	expect(t, tx, "SET k "+largest, "+OK")
	expect(t, tx, "CL.THROTTLE k 1 1 1", "*5 :1 :2 :0 :9223371036 :9223371037")
	expect(t, tx, "SET k -"+largest, "+OK")
	expect(t, tx, "CL.THROTTLE k 1 1 1", "*5 :0 :2 :1 :-1 :1")
	expect(t, tx, "GET k", "$13 1001000000000")
	tx.Advance(1002 * time.Millisecond)
	expect(t, tx, "EXISTS k", ":0")
}
