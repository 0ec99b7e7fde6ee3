package redis

import (
	"crypto/sha1"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// The scripts have no spaces, because client.send splits at spaces.
const (
	incr     = "return(redis.call('incr',KEYS[1]))"
	slowIncr = "for--[[]]i=1,(1e5)do--[[]]end;" + incr // needs a long run
	endless  = "redis.call('incr',KEYS[1])repeat--[[]]until(false)"
)

func nameOf(body string) string { return fmt.Sprintf("%x", sha1.Sum([]byte(body))) }

var withScripts = strings.NewReplacer(
	"$incr", incr, "$sha", nameOf(incr), "$slow", slowIncr, "$endless", endless,
).Replace

func TestScriptCommands(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, Config{}, func(r *ports) {
		for i := range 3 { // one of them owns the key
			r.dial(i).expect(withScripts(`
				SET k 0 -> OK
				EVALSHA $sha 1 k -> NOSCRIPT...
				EVAL $incr 1 k -> 1
				INCR k -> 2
				EVALSHA $sha 1 k -> 3
				EVAL $slow 1 k -> 4
				EVAL $endless 1 k -> ERR the script was stopped...
				EVAL redis.call('del',KEYS[1])error('late') 1 k -> ERR user_script:1: late...
				INCR k -> 5
				EVALSHA_RO $sha 1 k -> ERR Write commands are not allowed...
				EVAL_RO $slow 1 k -> ERR Write commands are not allowed...
				EVAL_RO return(redis.call('get',KEYS[1])) 1 k -> 5
				MULTI -> OK
				INCR k -> QUEUED
				EVALSHA $sha 1 k -> QUEUED
				EVALSHA unknown 1 k -> QUEUED
				EVAL $slow 1 k -> QUEUED
				EXEC -> [6 7 NOSCRIPT No matching script. Please use EVAL. 8]
				MULTI -> OK
				PING -> QUEUED
				EVAL $endless 1 k -> QUEUED
				EVAL $incr 1 k -> QUEUED
				EXEC -> [PONG ERR the script was stopped...
				GET k -> 8
				EVAL return{KEYS,ARGV} 2 {a}1 {a}2 x -> [[{a}1 {a}2] [x]]
				EVAL return(#redis.call('time')) 0 -> 2
				EVAL $incr 2 a -> ERR Number of keys can't be greater...
				EVAL $incr -1 -> ERR Number of keys can't be negative
				EVAL $incr x -> ERR value is not an integer...
				EVAL ( 0 -> ERR Error compiling script...
				SCRIPT LOAD ( -> ERR Error compiling script...
				SCRIPT EXISTS $sha unknown -> [1 0]
				SCRIPT FLUSH now -> ERR SCRIPT FLUSH only...
				EVALSHA $sha 1 k -> 9
				SCRIPT FLUSH ASYNC -> OK
				SCRIPT EXISTS $sha -> [0]`))
		}
	})
}

func TestScriptsOutliveEveryNode(t *testing.T) {
	inCluster(t, 3, Config{}, func(r *ports) {
		large := incr + "--" + strings.Repeat("x", 60000)
		r.dial(0).expect("SCRIPT LOAD " + large + " -> " + nameOf(large))
		r.dial(0).expect(withScripts("EVAL $incr 1 other -> 1"))
		r.kill(0)
		time.Sleep(10 * time.Second)
		r.start(0)
		r.waitForAll()
		r.restart(1)
		r.restart(2)
		r.dial(1).expect("EVALSHA " + nameOf(large) + " 1 k -> 1")
		r.dial(2).expect(withScripts("EVALSHA $sha 1 k -> 2"))
	})
}

func TestOneNodeWithTheScriptIsEnough(t *testing.T) {
	inCluster(t, 3, Config{}, func(r *ports) {
		for turn := range 9 {
			c := r.dial(turn / 3)
			c.expect("SCRIPT FLUSH -> OK")
			r.server(turn % 3).scripts.Load([]byte(incr))
			c.expect(withScripts(`
				SET k 1 -> OK
				EVALSHA $sha 1 k -> 2
				INCR k -> 3
				EVALSHA $sha 1 k -> 4`))
		}
	})
}

func TestOthersGoOnBesideHostileScripts(t *testing.T) {
	inCluster(t, 3, Config{}, func(r *ports) {
		var hostile sync.WaitGroup
		r.server(0).longCalls <- struct{}{} // as if a long run were under way
		for i, body := range []string{
			endless,
			"redis.call('del',KEYS[1])string.rep('x',1e9)",
			"redis.call('del',KEYS[1]);(function(f)f(f)end)(function(f)f(f)end)",
			endless,
			endless,
		} {
			hostile.Go(func() {
				if got := r.dial(i % 3).do("EVAL " + body + " 1 k"); !strings.HasPrefix(got, "ERR") {
					t.Errorf("%s: got %s, want an error", body, got)
				}
			})
		}
		for n := 1; n <= 60; n++ {
			r.dial(n % 3).expect(fmt.Sprintf("EVAL %s 1 k -> %d", incr, n))
			if n == 30 {
				<-r.server(0).longCalls
			}
		}
		hostile.Wait()
		r.dial(0).expect("GET k -> 60")
	})
}

func TestOnlyTheOwnerCompilesAScriptFromAnotherNode(t *testing.T) {
	inCluster(t, 3, Config{}, func(r *ports) {
		compiled := func() (nodes int) {
			for i := range 3 {
				if r.server(i).scripts.Find([]byte(nameOf(incr))).Compiled() {
					nodes++
				}
			}
			return nodes
		}
		r.dial(0).expect(withScripts("SCRIPT LOAD $incr -> $sha"))
		r.restart(0)
		if n := compiled(); n != 0 {
			t.Errorf("%d nodes have compiled a script that they never ran", n)
		}
		r.dial(1).expect(withScripts("EVALSHA $sha 1 k -> 1"))
		if n := compiled(); n != 1 {
			t.Errorf("%d nodes have compiled a script that one has run", n)
		}
	})
}

func TestAnOwnerDoesOneLongRunAtATime(t *testing.T) {
	inCluster(t, 1, Config{}, func(r *ports) {
		r.server(0).longRuns <- struct{}{}
		var done atomic.Bool
		go func() {
			r.dial(0).expect(withScripts("EVAL $slow 1 a -> 1"))
			done.Store(true)
		}()
		if synctest.Wait(); done.Load() {
			t.Error("the script did not wait for its turn")
		}
		<-r.server(0).longRuns
		if synctest.Wait(); !done.Load() {
			t.Error("the script did not get its turn")
		}
	})
}
