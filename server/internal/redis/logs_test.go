package redis

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// longGrammar replaces rules in the episodes whose lists and sorted sets have many pages.
var longGrammar = map[string]string{
	"list": `LPUSH key names names* | RPUSH key names names* | LPOP key integer? | RPOP key integer? |
		LINDEX key integer | LRANGE key ranks | LLEN key | LSET key hundreds name | LREM key small name |
		LTRIM key small -1 | LTRIM key 3 hundreds`,
	"zset": `ZADD key members members* | ZADD key members members* | ZADD key zaddOption members | ZINCRBY key member |
		ZCARD key | ZCOUNT key end end | ZSCORE key name | rank | ZPOPMIN key small | ZPOPMAX key small |
		ZRANGE key ranks rangeOption* | ZRANGE key end end BYSCORE rangeOption* | ZREM key names |
		ZREVRANGEBYSCORE key end end LIMIT hundreds hundreds | ZREMRANGEBYRANK key hundreds hundreds |
		ZREMRANGEBYSCORE key end end | ZADD lexKey 0 name 0 name 0 name 0 name 0 name 0 name 0 name 0 name |
		ZRANGE lexKey lexEnd lexEnd BYLEX rangeOption*`,
	"names":   strings.Repeat("name ", 12),
	"members": strings.Repeat("member ", 12),
	"member":  `hundreds name`,
	"name":    `longName`,
	"integer": `small | hundreds`,
	"end":     `hundreds | hundreds | hundreds | small | -inf | +inf | (10 | (50`,
	"lexEnd":  `- | + | [2 | (5 | [77`,
}

// slidingLog admits up to ARGV[2] requests in 100 000 units of time. It is sent without spaces.
const slidingLog = "redis.call('zremrangebyscore',KEYS[1],'-inf',ARGV[1]-1e5)" +
	"if(redis.call('zcard',KEYS[1])>=ARGV[2]+0)then--[[]]return(0)end;" +
	"redis.call('zadd',KEYS[1],ARGV[1],'request-at-'..ARGV[1])" +
	"redis.call('expire',KEYS[1],60)return(1)"

// fillLog adds what slidingLog would add at the times from 1 to n.
func fillLog(c *client, n int) {
	for from := 1; from <= n; from += 10_000 {
		line := []byte("ZADD log")
		for at := from; at <= min(n, from+9999); at++ {
			line = fmt.Appendf(line, " %d request-at-%d", at, at)
		}
		c.expect(fmt.Sprintf("%s -> %d", line, min(10_000, n-from+1)))
	}
}

func TestALongLogDeniesExactlyAtItsLimit(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	t.Parallel()
	for _, limit := range []int{30_000, 100_000} {
		inCluster(t, 1, Config{}, func(r *ports) {
			c := r.dial(0)
			fillLog(c, limit-20)
			admits := func(at, want int) { c.expect(fmt.Sprintf("EVAL %s 1 log %d %d -> %d", slidingLog, at, limit, want)) }
			for at := limit - 19; at <= limit; at++ {
				admits(at, 1)
			}
			admits(limit, 0)
			admits(limit+100_000-1, 1) // all entries but one have expired
			c.expect("ZCARD log -> 2")
		})
	}
}

func TestPagesLiveAndDieWithTheirKey(t *testing.T) {
	scale.SkipUnderRace(t)
	t.Parallel()
	for _, end := range scale.Rows(1, "EXPIRE log 1", "FLUSHDB", "SET log 1") {
		inCluster(t, 3, Config{}, func(r *ports) {
			used := func() (bytes int64) {
				for i := range 3 {
					bytes += r.memory(i).Used
				}
				return bytes
			}
			c, empty := r.dial(0), used()
			fillLog(c, 10_000)
			c.expect("EXPIRE log 10 -> 1\nEXPIRE log 1000 -> 1")
			time.Sleep(25 * time.Second)
			c.expect("ZRANK log request-at-5000 -> 4999\nDBSIZE -> 1\nSCAN 0 COUNT 1000 TYPE zset -> [0 [log]]")
			full := used()
			c.do(end)
			time.Sleep(30 * time.Second)
			if left := used(); full-empty < 1e6 || left-empty > (full-empty)/10 {
				r.t.Errorf("%s: the nodes use %d bytes, then %d, then %d", end, empty, full, left)
			}
		})
	}
}

func TestALongLogOutlivesACrashAndRestarts(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	t.Parallel()
	inCluster(t, 3, Config{}, func(r *ports) {
		const filled, inOneTick = 5000, 100
		fillLog(r.dial(0), filled)
		time.Sleep(25 * time.Second) // the backup has checked each page
		count := filled
		for range 2 {
			owner := r.owner()
			c := r.dial((owner + 1) % 3)
			for range 250 {
				count++
				c.expect(fmt.Sprintf("ZADD log %d at-%d -> 1", count*7919%filled, time.Now().UnixNano()))
				time.Sleep(time.Millisecond)
			}
			r.kill(owner)
			time.Sleep(failOver)
			members := strings.Fields(strings.Trim(c.do("ZRANGE log 0 -1"), "[]"))
			left, _ := strconv.Atoi(c.do("ZCARD log"))
			old := slices.DeleteFunc(slices.Clone(members), func(m string) bool { return m[0] == 'a' })
			expect.Equal(r.t, "ZCARD", left, len(members))
			expect.Equal(r.t, "old members", len(old), filled)
			if left < count-inOneTick {
				r.t.Fatalf("%d of %d members are left, want at most %d lost", left, count, inOneTick)
			}
			count = left
			r.start(owner)
			r.waitForAll()
		}
		r.next.StateDir = r.t.TempDir()
		r.restartAll()
		r.atOnce(r.stop)
		time.Sleep(time.Minute)
		r.startAll()
		time.Sleep(25 * time.Second)
		r.dial(0).expect(fmt.Sprintf("ZREMRANGEBYRANK log 1 -1 -> %d", count-1))
	})
}
