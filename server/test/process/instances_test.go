//go:build system

package process

import (
	"flag"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

var longOutage = flag.Bool("long-outage", false, "stop the stateful nodes for two minutes, with the default grace")

const (
	instanceCount = 10
	dailyQuota    = 260 // a day, so that no token refills within five minutes
)

var dailyLimit = fmt.Sprintf("daily=%d/d", dailyQuota)

// twoTiers is three servers with state_dir, and instances.
type twoTiers struct {
	t                  *testing.T
	dir                string
	binds, args        []string
	servers, instances []*server
}

func startTwoTiers(t *testing.T, args ...string) *twoTiers {
	needProcesses(t) // not beside others, whose nodes thirteen more processes would delay
	f := &twoTiers{t: t, dir: t.TempDir(), binds: proctest.Addresses(t, 3)}
	f.args = append(args, "--join", strings.Join(f.binds, ","), "--limit", dailyLimit)
	f.startServers()
	f.startInstances("a", instanceCount)
	f.waitJoined()
	return f
}

func (f *twoTiers) startServers() {
	f.servers = nil
	for i, bind := range f.binds {
		name := fmt.Sprint("n", i+1)
		own := []string{"--node", name, "--bind", bind, "--expect", "3", "--state-dir", filepath.Join(f.dir, name)}
		f.servers = append(f.servers, startServer(f.t, append(own, f.args...)...))
	}
}

func (f *twoTiers) startInstances(prefix string, n int, args ...string) {
	for i := range n {
		own := []string{"--node", fmt.Sprint(prefix, i), "--servers", strings.Join(f.binds, ",")}
		f.instances = append(f.instances, startServer(f.t, slices.Concat(own, args)...))
	}
}

func (f *twoTiers) waitJoined() {
	all := slices.Concat(f.servers, f.instances)
	for _, s := range all {
		s.waitReady()
		s.waitTable(len(all))
	}
}

// take sends n requests to the instances in turn. It returns how many were admitted, and how many of those by a share.
func (f *twoTiers) take(key string, n int, instances ...*server) (admitted, late int) {
	f.t.Helper()
	for i := range n {
		d, err := instances[i%len(instances)].request(http.DefaultClient, "daily", key)
		if err != nil {
			f.t.Fatal(err)
		}
		if d.OK {
			admitted++
		}
		if d.OK && d.Source == "fallback" { // on a busy machine, the owner may be late without a fault
			late++
		}
	}
	return admitted, late
}

// checkQuotasAcross spends a part of some quotas before a fault, and the rest after it.
func (f *twoTiers) checkQuotasAcross(fault func()) {
	var admitted, late [3]int
	for i := range admitted {
		admitted[i], late[i] = f.take(fmt.Sprint("user", i), 100, f.instances...)
	}
	// A crash loses what an instance has not reported, so the fault begins when the owners have counted all takes.
	daily := f.servers[0].client().Limiter("daily")
	for i := range admitted {
		wait(f.t, "the last deltas", func() bool {
			state, err := daily.Peek(f.t.Context(), client.Key{fmt.Sprint("user", i)})
			return err == nil && state.Remaining <= int64(dailyQuota-admitted[i])
		})
	}
	fault()
	for i := range admitted {
		wait(f.t, "the whole quota being admitted", func() bool {
			a, l := f.take(fmt.Sprint("user", i), 5*len(f.instances), f.instances...)
			admitted[i] += a
			late[i] += l
			return a == 0 && admitted[i]+late[i] >= dailyQuota
		})
	}
	f.t.Logf("admitted %v of %d; the fallback admitted %v", admitted, dailyQuota, late)
	for i, got := range admitted {
		if got > dailyQuota+late[i] { // on a busy machine, an owner may answer too late
			f.t.Errorf("user%d: got %d admitted, want at most %d + %d", i, got, dailyQuota, late[i])
		}
	}
}

func TestQuotaOutlivesAllInstances(t *testing.T) {
	f := startTwoTiers(t)
	f.checkQuotasAcross(func() {
		for _, s := range f.instances {
			s.kill()
		}
		f.instances = nil
		f.startInstances("b", instanceCount)
		f.waitJoined()
	})
}

func TestInstancesOutliveAllServers(t *testing.T) {
	outage, args := 8*time.Second, []string{"--grace", "3s"}
	if *longOutage {
		outage, args = 2*time.Minute, nil
	}
	f := startTwoTiers(t, args...)
	f.checkQuotasAcross(func() {
		for _, s := range f.servers {
			s.signal(syscall.SIGTERM)
		}
		for _, s := range f.servers {
			s.exitCode()
		}
		f.serveAlone(outage)
		began := time.Now()
		f.startServers()
		f.waitJoined()
		t.Logf("all rejoined after %v", time.Since(began))
	})
}

// serveAlone checks that each instance admits new users but only its share of a quota. One that starts during the
// outage cannot count the others, so its share is the whole quota.
func (f *twoTiers) serveAlone(outage time.Duration) {
	const share = dailyQuota / instanceCount // at most, because servers that have left no longer count
	greedy := make([]int, instanceCount+1)
	round := func() {
		for i, s := range f.instances {
			admitted, _ := f.take("greedy", share+1, s)
			greedy[i] += admitted
			if admitted, _ = f.take(fmt.Sprint(time.Now().UnixNano()), 1, s); admitted != 1 {
				f.t.Errorf("instance %d: got a denial for a new user, want none", i)
			}
		}
	}
	for end := time.Now().Add(outage); time.Now().Before(end); time.Sleep(time.Second) {
		round()
	}
	began := time.Now()
	f.startInstances("late", 1, "--limit", dailyLimit)
	f.instances[instanceCount].waitReady()
	f.t.Logf("a new instance was ready after %v", time.Since(began))
	round()
	rest, _ := f.take("greedy", dailyQuota, f.instances[instanceCount])
	if got := greedy[instanceCount] + rest; got != dailyQuota {
		f.t.Errorf("the new instance: got %d admitted, want %d", got, dailyQuota)
	}
	f.t.Logf("the instances admitted %v of one key", greedy)
	for i, s := range f.instances {
		s.waitLog("this instance is on its own")
		if i < instanceCount && (greedy[i] < 1 || greedy[i] > share) {
			f.t.Errorf("instance %d: got %d admitted, want 1 to %d", i, greedy[i], share)
		}
	}
}
