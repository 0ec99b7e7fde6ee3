package redis

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// In a transcript, # becomes a number that is new for each run.
var transcripts = map[string]string{
	"handshake": `
		HELLO 4 -> NOPROTO...
		HELLO three -> ERR Protocol version...
		HELLO 3 SETNAME -> ERR Syntax error in HELLO option 'SETNAME'
		GET none -> nil
		hello 3 auth default any setname app -> [server redis version 8.8.0 proto 3 id...
		GET none -> null
		CLIENT GETNAME -> app
		CLIENT SETINFO LIB-NAME go-redis -> OK
		CLIENT MAINT_NOTIFICATIONS on moving-endpoint-type none -> OK
		CLIENT SETNAME -> ERR wrong number of arguments for 'client|setname' command
		CLIENT PAUSE 1 -> ERR unknown subcommand 'PAUSE'...
		AUTH any -> ERR AUTH <password> called without any password...
		SELECT 0 -> OK
		ROLE -> [master 0 []]
		CONFIG GET append* nothing -> [appendonly no]
		COMMAND INFO mget nothing -> [[mget -2 [readonly] 1 -1 1 [] [] [] []] null]
		COMMAND GETKEYS cl.throttle k 1 1 1 -> [k]
		SUBSCRIBE news -> ERR unknown command 'SUBSCRIBE'. This port of Jatah is for rate limiters...
		RESET -> RESET
		CLIENT GETNAME -> nil
		QUIT -> OK
		PING -> (closed)`,
	"client-side caching": `
		CLIENT TRACKING ON OPTIN -> OK
		INCR c# -> 1
		CLIENT CACHING YES -> ERR this port does not tell clients...
		GET c# -> ERR this port does not tell clients...
		CLIENT CACHING YES -> ERR this port does not tell clients...
		MULTI -> OK
		PTTL c# -> ERR this port does not tell clients...
		GET c# -> QUEUED
		EXEC -> EXECABORT...
		GET c# -> 1
		CLIENT TRACKING ON -> ERR this port does not tell clients...
		CLIENT TRACKING ON OPTOUT -> ERR this port does not tell clients...
		CLIENT TRACKING OFF -> OK`,
	"several keys": `
		INCR a# -> 1
		ECHO between -> between
		INCRBY b# 5 -> 5
		INCR a# -> 2
		MGET a# none b# a# -> [2 nil 5 2]
		EXISTS a# a# none b# -> 3
		DEL a# none b# a# -> 2
		GET b# -> nil`,
	"transactions": `
		EXEC -> ERR EXEC without MULTI
		DISCARD -> ERR DISCARD without MULTI
		MULTI -> OK
		EXEC -> []
		MULTI -> OK
		INCR {t#}a -> QUEUED
		MULTI -> ERR MULTI calls can not be nested
		INCRBY {t#}a x -> QUEUED
		INCREX {t#}b UBOUND 5 EX 9 ENX -> QUEUED
		EXEC -> [1 ERR value is not an integer or out of range [1 1]]
		MULTI -> OK
		INCR {t#}a -> QUEUED
		INCR -> ERR wrong number...
		EXEC -> EXECABORT...
		MULTI -> OK
		INCR {t#}a -> QUEUED
		DISCARD -> OK
		GET {t#}a -> 1`,
	"mixed transaction": `
		MULTI -> OK
		INCR {m#}n -> QUEUED
		PING -> QUEUED
		CL.THROTTLE m# 0 1 60 -> QUEUED
		INCR {m#}n -> QUEUED
		CL.THROTTLE m# 0 1 60 -> QUEUED
		DEL m# -> QUEUED
		CL.THROTTLE m# 0 1 60 -> QUEUED
		EXEC -> [1 PONG [0 1 0 -1 60] 2 [1 1 0 60 60] 1 [0 1 0 -1 60]]`,
	"a throttle is a value": `
		CL.THROTTLE v# 4 1 10 0 -> [0 5 5 -1 0]
		EXISTS v# -> 0
		CL.THROTTLE v# 4 1 10 -> [0 5 4 -1 10]
		TYPE v# -> string
		TTL v# -> 10
		EVAL return(redis.call('cl.throttle',KEYS[1],4,1,10)) 1 v# -> [0 5 3 -1 20]
		EVAL redis.call('cl.throttle',KEYS[1],4,1,10)error('late') 1 v# -> ERR user_script:1: late...
		EVAL_RO return(redis.call('cl.throttle',KEYS[1],4,1,10)) 1 v# -> ERR Write commands...
		CL.THROTTLE v# 9 1 10 -> [0 10 7 -1 30]
		CL.THROTTLE v# 0 1 10 -> [1 1 0 30 30]
		SET v# text -> OK
		CL.THROTTLE v# 4 1 10 -> ERR value is not an integer...
		HSET h# a 1 -> 1
		CL.THROTTLE h# 4 1 10 -> WRONGTYPE...`,
	"throttle": `
		CL.THROTTLE u# 15 30 60 -> [0 16 15 -1 2]
		CL.THROTTLE k# 4 1 10 6 -> [1 5 5 -1 0]
		CL.THROTTLE k# 4 1 10 0 -> [0 5 5 -1 0]
		CL.THROTTLE k# 4 1 10 -> [0 5 4 -1 10]
		CL.THROTTLE k# 4 1 10 2 -> [0 5 2 -1 30]
		CL.THROTTLE k# 4 1 10 6 -> [1 5 2 -1 30]
		CL.THROTTLE k# 4 1 10 5 -> [1 5 2 30 30]
		CL.THROTTLE k# 4 1 10 2 -> [0 5 0 -1 50]
		CL.THROTTLE k# 4 1 10 -> [1 5 0 10 50]
		CL.THROTTLE k# 4 1 10 0 -> [0 5 0 -1 50]
		DEL k# -> 1
		CL.THROTTLE k# 4 1 10 -> [0 5 4 -1 10]
		CL.THROTTLE k# 4 1 -> ERR wrong number...
		CL.THROTTLE k# 4 1 10 1 1 -> ERR wrong number...
		CL.THROTTLE k# 4 1 0 -> ERR zero rates are not supported
		CL.THROTTLE k# 4 0 10 -> ERR value is not an integer...
		CL.THROTTLE k# 4 1 10 -1 -> ERR value is not an integer...
		CL.THROTTLE k# 4 1 0.5 -> ERR value is not an integer...
		CL.THROTTLE k# 9223372036854775807 1 1 -> ERR value is not an integer...
		CL.THROTTLE k# 9223372036854775806 1 9000000000 -> ERR...
		CL.THROTTLE k# 4 1 10 0 -> [0 5 4 -1 10]`,
}

func TestTranscripts(t *testing.T) {
	inCluster(t, 3, Config{}, func(r *ports) {
		for _, transcript := range transcripts {
			r.play(transcript)
		}
	})
}

// play sends a transcript to each of three nodes, as a pipeline and line by line.
func (r *ports) play(transcript string) {
	r.t.Helper()
	numbered := func() string {
		r.runs++
		return strings.ReplaceAll(transcript, "#", fmt.Sprint(r.runs))
	}
	for node := range 3 {
		r.dial(node).expect(numbered())
		oneByOne := r.dial(node)
		for line := range strings.Lines(strings.TrimSpace(numbered())) {
			oneByOne.expect(line)
		}
	}
}

func TestIncrexIsExactOnABusyKey(t *testing.T) {
	inCluster(t, 3, Config{}, func(r *ports) {
		clients := []*client{r.dial(0), r.dial(1), r.dial(2)}
		for n := 1; n <= 300; n++ {
			clients[n%3].expect(fmt.Sprintf("INCREX busy UBOUND 300 EX 600 ENX -> [%d 1]", n))
		}
		for _, c := range clients {
			c.expect("INCREX busy UBOUND 300 EX 600 ENX -> [300 0]")
		}
	})
}

func TestConcurrentThrottlesSeeEachBalanceOnce(t *testing.T) {
	inCluster(t, 3, Config{}, func(r *ports) {
		const capacity, callers, each = 500, 30, 20
		var replies [callers * each]string
		var running sync.WaitGroup
		for i := range callers {
			running.Go(func() {
				c := r.dial(i % 3)
				for n := range each {
					replies[i*each+n] = c.do(fmt.Sprintf("CL.THROTTLE k %d 1 600", capacity-1))
				}
			})
		}
		running.Wait()
		all := strings.Join(replies[:], "")
		for remaining := range capacity {
			admitted := fmt.Sprintf("[0 %d %d -1 ", capacity, remaining)
			expect.Equal(r.t, admitted, strings.Count(all, admitted), 1)
		}
		expect.Equal(r.t, "denials", strings.Count(all, "[1 "), len(replies)-capacity)
	})
}

func TestCommandsOfAPipelineTravelTogether(t *testing.T) {
	inCluster(t, 3, Config{}, func(r *ports) {
		var transcript strings.Builder
		for i := range 3000 {
			fmt.Fprintf(&transcript, "INCR k%d -> %d\nECHO %d -> %[3]d\n", i%100, i/100+1, i)
		}
		began := time.Now()
		r.dial(0).expect(transcript.String())
		if took := time.Since(began); took > 400*time.Millisecond {
			t.Errorf("the pipeline took %v of virtual time, and a round trip takes about 1 ms", took)
		}
	})
}

func TestLargeRequestsAndReplies(t *testing.T) {
	scale.SkipIfShort(t)
	inCluster(t, 1, Config{}, func(r *ports) {
		c, large := r.dial(0), strings.Repeat("x", 500<<10)
		c.expect("SET a " + large + " -> OK")
		var transcript strings.Builder // the owner stops several times, and no command may run twice
		for n := 1; n <= 6; n++ {
			fmt.Fprintf(&transcript, "INCR b -> %d\nMULTI -> OK\nINCR {a}n -> QUEUED\nGET a -> QUEUED\n", n)
			fmt.Fprintf(&transcript, "EXEC -> [%d %s]\n", n, large)
		}
		c.expect(transcript.String())
		c.expect("MGET b a a a a a -> ERR the reply would be larger...")
		c.expect("MULTI -> OK\nINCR {a}n -> QUEUED\n" + strings.Repeat("GET a -> QUEUED\n", 5))
		c.expect("EXEC -> " + errLargeReply)
		set := "SET {a}n " + large
		c.expect("MULTI -> OK\n" + strings.Repeat(set+" -> QUEUED\n", 4) + set + " -> " + errLargeRequest)
		c.expect("EXEC -> EXECABORT...\nGET {a}n -> 6")
		synctest.Wait()
		if left := r.server(0).ownPool().Stats().Bytes; left > 4*keptBuffer {
			t.Errorf("an idle connection holds %d bytes", left)
		}
	})
}

func TestTransactionsOnALargeValueRunWholeOrNotAtAll(t *testing.T) {
	inCluster(t, 1, Config{}, func(r *ports) {
		transaction := func(commands int) string {
			return "MULTI -> OK\n" + strings.Repeat("HINCRBY h n 1 -> QUEUED\n", commands) + "EXEC -> "
		}
		c := r.dial(0)
		c.expect("HSET h large " + strings.Repeat("x", 500<<10) + " -> 1")
		c.expect(transaction(150) + errMuchWork + "\nHGET h n -> nil")
		c.expect(strings.Repeat(transaction(10)+"[...\n", 12) + transaction(30) + "[...\nHGET h n -> 150")
	})
}

func TestLargeRepliesToRequestsThatShareAPacket(t *testing.T) {
	scale.SkipIfSmall(t)
	inCluster(t, 2, Config{}, func(r *ports) {
		r.dial(0).expect("SET a " + strings.Repeat("x", 500<<10) + " -> OK")
		var clients sync.WaitGroup
		for i := range 26 {
			clients.Go(func() {
				if got := r.dial(i % 2).do("MGET a a a a"); len(got) < 2000<<10 {
					t.Errorf("got %.80s", got)
				}
			})
		}
		clients.Wait()
	})
}

func TestDeletedAndExpiredKeysMakeRoom(t *testing.T) {
	inCluster(t, 3, Config{}, func(r *ports) {
		r.next.MaxMemory = smallMemory
		r.replaceCluster("")
		c, capacity := r.dial(0), 0
		const set = "EVAL return(redis.call('set',KEYS[1],('x'):rep(30000),'ex',86400)) 1 {k}%d:%d"
		for round, remove := range []string{"DEL {k}%d:%d -> 1", "PEXPIRE {k}%d:%d 1 -> 1", "GETDEL {k}%d:%d -> x..."} {
			stored := 0
			for c.do(fmt.Sprintf(set, round, stored)) == "OK" {
				stored++
			}
			if capacity = max(capacity, stored, 1); stored < capacity {
				t.Fatalf("round %d: %d of %d values fit", round, stored, capacity)
			}
			for i := range stored {
				c.expect(fmt.Sprintf(remove, round, i))
			}
			time.Sleep(2 * time.Second)
		}
	})
}

func TestDeleteEndsTheDenialsOfAllNodes(t *testing.T) {
	inCluster(t, 3, Config{}, func(r *ports) {
		for _, remove := range []string{"DEL k", "UNLINK k", "EVAL return(redis.call('del',KEYS[1])) 1 k"} {
			for i := range 30 {
				r.dial(i % 3).expect(fmt.Sprintf("CL.THROTTLE k 14 1 3600 -> [%d ...", i/15))
			}
			r.dial(0).expect(remove + " -> 1")
		}
	})
}
