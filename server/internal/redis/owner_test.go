package redis

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
)

// singleTranscripts show that the nodes act as a single Redis.
var singleTranscripts = map[string]string{
	"a transaction with several keys": `
		MULTI -> OK
		INCR u#:min -> QUEUED
		INCR u#:day -> QUEUED
		EXEC -> [1 1]
		MSET a# 1 b# 2 -> OK
		RENAME a# c# -> OK
		MGET a# b# c# -> [nil 2 1]`,
	"a window that RENAMENX starts": `
		MULTI -> OK
		SETEX new# 60 0 -> QUEUED
		RENAMENX new# w# -> QUEUED
		INCR w# -> QUEUED
		TTL w# -> QUEUED
		EXEC -> [OK 1 1 60]
		RENAMENX new# w# -> ERR no such key
		SETEX new# 60 0 -> OK
		EVAL return(redis.call('renamenx',KEYS[1],KEYS[2])) 2 new# w# -> 0
		RENAMENX w# w# -> 0
		MGET new# w# -> [0 1]`,
	"a script builds a key": `
		EVAL return(redis.call('incr',KEYS[1]..':w1')) 1 k# -> 1
		EVAL return(redis.call('incr','k#:w1')) 0 -> 2
		GET k#:w1 -> 2`,
	"no cluster": `
		CLUSTER SLOTS -> ERR This instance has cluster support disabled
		CLUSTER INFO -> ERR This instance has cluster support disabled
		READONLY -> ERR This instance has cluster support disabled
		READWRITE -> ERR This instance has cluster support disabled
		ASKING -> ERR This instance has cluster support disabled
		CONFIG GET databases cluster-enabled -> [cluster-enabled no databases 16]`,
	"databases": `
		SELECT 1 -> OK
		INCR d# -> 1
		SELECT 2 -> OK
		INCRBY d# 10 -> 10
		SELECT 16 -> ERR DB index is out of range
		SELECT -1 -> ERR DB index is out of range
		SELECT one -> ERR value is not an integer...
		GET d# -> 10
		EVAL redis.call('select',1)return(redis.call('incr',KEYS[1])) 1 d# -> 2
		EVAL redis.call('select',1)error('late') 0 -> ERR user_script:1: late...
		GET d# -> 10
		MULTI -> OK
		SELECT 1 -> QUEUED
		DISCARD -> OK
		MULTI -> OK
		INCR d# -> QUEUED
		SELECT 1 -> QUEUED
		SELECT 99 -> QUEUED
		INCR d# -> QUEUED
		EXEC -> [11 OK ERR DB index is out of range 3]
		GET d# -> 3
		RESET -> RESET
		GET d# -> nil`,
	"throttles of databases": `
		CL.THROTTLE t# 0 1 60 -> [0 ...
		SELECT 15 -> OK
		CL.THROTTLE t# 0 1 60 -> [0 ...
		CL.THROTTLE t# 0 1 60 -> [1 ...
		DEL t# -> 1
		CL.THROTTLE t# 0 1 60 -> [0 ...
		MULTI -> OK
		SELECT 0 -> QUEUED
		CL.THROTTLE t# 0 1 60 -> QUEUED
		SELECT 15 -> QUEUED
		DEL t# -> QUEUED
		CL.THROTTLE t# 0 1 60 -> QUEUED
		EXEC -> [OK [1 1 0 60 60] OK 1 [0 1 0 -1 60]]`,
}

func TestThePortIsOneRedis(t *testing.T) {
	inCluster(t, 3, Config{}, func(r *ports) {
		for _, transcript := range singleTranscripts {
			r.play(transcript)
		}
		c := r.dial(0)
		c.expect("SELECT 7 -> OK")
		c.mentions("CLIENT INFO", " db=7 ")
		c.mentions("HELLO", "mode standalone role master")
		c.mentions("INFO", "redis_mode:standalone")
		c.mentions("INFO", "cluster_enabled:0")
	})
}

func (c *client) mentions(command, want string) {
	c.t.Helper()
	if got := c.do(command); !strings.Contains(got, want) {
		c.t.Errorf("%s: %q lacks %q", command, got, want)
	}
}

// One script checks and counts a key and its team, as the limiter of LiteLLM does.
func TestAScriptOnTwoKeysAdmitsExactlyTheLimit(t *testing.T) {
	const script = "for--[[]]_,k--[[]]in--[[]]ipairs(KEYS)do--[[]]" +
		"if(tonumber(redis.call('get',k)or(0))>=10)then--[[]]return(0)end--[[]]end;" +
		"redis.call('incr',KEYS[1])return(redis.call('incr',KEYS[2]))"
	inCluster(t, 3, Config{}, func(r *ports) {
		passed := make(chan string, 30)
		var instances sync.WaitGroup
		for i := range 30 {
			instances.Go(func() {
				if got := r.dial(i % 3).do("EVAL " + script + " 2 {key:1}:requests {team:1}:requests"); got != "0" {
					passed <- got
				}
			})
		}
		instances.Wait()
		if len(passed) != 10 {
			t.Errorf("%d requests pass, want 10", len(passed))
		}
		r.dial(0).expect("MGET {key:1}:requests {team:1}:requests -> [10 10]")
	})
}

func TestNobodySeesHalfOfATransaction(t *testing.T) {
	inCluster(t, 3, Config{}, func(r *ports) {
		var clients sync.WaitGroup
		for i := range 9 {
			clients.Go(func() {
				c := r.dial(i % 3)
				for range 50 {
					replies := c.send("MULTI", "INCR a", "SELECT 1", "INCR b", "SELECT 0", "INCR c", "EXEC", "MGET a c")
					written := strings.Fields(strings.Trim(replies[6], "[]"))
					read := strings.Fields(strings.Trim(replies[7], "[]"))
					expect.Equal(r.t, "replies of EXEC", written, []string{written[0], "OK", written[0], "OK", written[0]})
					expect.Equal(r.t, "c in MGET a c", read[1], read[0])
				}
			})
		}
		clients.Wait()
		r.dial(0).expect("MGET a b c -> [450 nil 450]")
	})
}

func TestThrottlesOfAPipelineTravelTogether(t *testing.T) {
	inCluster(t, 3, Config{}, func(r *ports) {
		var transcript strings.Builder
		for i := range 100 {
			fmt.Fprintf(&transcript, "CL.THROTTLE k%d 9 1 60 -> [0 10 9 ...\n", i)
		}
		c := r.dial((r.owner() + 1) % 3)
		began := time.Now()
		c.expect(transcript.String())
		if took := time.Since(began); took > 20*time.Millisecond {
			t.Errorf("the pipeline took %v of virtual time, and a round trip takes about 1 ms", took)
		}
	})
}

func TestCommandsOfManyConnectionsShareMessages(t *testing.T) {
	inCluster(t, 3, Config{}, func(r *ports) {
		const connections, each = 50, 20
		entry := (r.owner() + 1) % 3
		sent := func() uint64 {
			return r.nodes.Net.LinkStats(testnode.Addr(entry+1), testnode.Addr(r.owner()+1)).Packets
		}
		before := sent()
		var clients sync.WaitGroup
		for i := range connections {
			clients.Go(func() {
				c := r.dial(entry)
				for n := 1; n <= each; n++ {
					c.expect(fmt.Sprintf("INCR k%d -> %d", i, n))
				}
			})
		}
		clients.Wait()
		if packets := sent() - before; packets == 0 || packets > connections*each/4 {
			r.t.Errorf("%d commands took %d packets", connections*each, packets)
		}
	})
}

func TestCommandsDoNotWaitForAQueueOfLongScripts(t *testing.T) {
	inCluster(t, 3, Config{}, func(r *ports) {
		owner := r.owner()
		r.server(owner).longRuns <- struct{}{}
		var slow sync.WaitGroup
		slow.Go(func() { r.dial(owner).expect(withScripts("EVAL $slow 1 k -> 2")) })
		synctest.Wait()
		r.dial((owner + 1) % 3).expect("INCR k -> 1")
		<-r.server(owner).longRuns
		slow.Wait()
	})
}

// A stuck command stands for a long script: it holds the lock of all keys.
func TestLimitsDoNotWaitForARunningCommand(t *testing.T) {
	decr := table["decr"].atOwner
	defer func() { table["decr"].atOwner = decr }()
	inCluster(t, 3, Config{}, func(r *ports) {
		release := make(chan struct{})
		table["decr"].atOwner = func(r *runner, args [][]byte) {
			decr(r, args)
			<-release
		}
		entry := (r.owner() + 1) % 3
		var stuck sync.WaitGroup
		stuck.Go(func() { r.dial(entry).expect("DECR k -> -1") })
		time.Sleep(10 * time.Millisecond)
		if n := r.newUsers(entry, "user", 50); n != 50 {
			r.t.Errorf("%d of 50 new users pass", n)
		}
		close(release)
		stuck.Wait()
	})
}

func TestLongKeysOutliveRestartsAndACrash(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	t.Parallel()
	long := strings.Repeat("k", keyspace.MaxKey-1)
	inCluster(t, 3, Config{}, func(r *ports) {
		const burst = 100
		uses := 0
		use := func(node int) {
			uses++
			for i, key := range []string{long[:1100], long + "1", long + "2"} {
				r.dial((node + i) % 3).expect(withScripts(strings.Join([]string{
					"INCR " + key + " -> " + strconv.Itoa(2*uses-1),
					"EVAL $incr 1 " + key + " -> " + strconv.Itoa(2*uses),
					fmt.Sprintf("CL.THROTTLE %s %d 1 86400 -> [0 %d %d ...", "t"+key[1:], burst-1, burst, burst-uses),
				}, "\n")))
			}
		}
		r.replaceCluster(r.t.TempDir())
		for i := range 3 {
			use(i)
			time.Sleep(time.Second)
			r.kill(i)
			time.Sleep(failOver)
			r.start(i)
			r.waitForAll()
		}
		use(0)
		r.atOnce(r.stop)
		r.startAll()
		use(1)
		r.dial(0).expect("DEL t" + long[1:] + "1 -> 1\nCL.THROTTLE t" + long[1:] + "1 99 1 86400 -> [0 100 99 ...")
		r.dial(0).expect("INCR " + long + "12 -> ERR the key is longer...")
		r.dial(0).expect("CL.THROTTLE " + long + "12 1 1 1 -> ERR the key is longer...")
	})
}
