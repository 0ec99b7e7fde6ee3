package cluster_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// The limits of pods. The burst of each is the count of its rate.
var (
	podAPI    = jatah.Limit{Name: "api", Rate: jatah.PerMinute(100)}
	podDaily  = jatah.Limit{Name: "daily", Rate: jatah.PerDay(200), Algorithm: jatah.FixedWindow}
	podLogin  = jatah.Limit{Name: "login", Rate: jatah.PerMinute(5), Fallback: jatah.FallbackWait}
	podHot    = jatah.Limit{Name: "hot", Rate: jatah.PerSecond(500)}
	podStrict = jatah.Limit{Name: "strict", Rate: jatah.PerMinute(100), Mode: jatah.Strict}
	podDeny   = jatah.Limit{Name: "deny", Rate: jatah.PerMinute(100), Fallback: jatah.FallbackDeny}
)

// podSpec describes a deployment. If it has instances, only they get requests.
type podSpec struct {
	Stateful, Instances int
	Limited             int // the first pods have a CPU limit
	ForwardTimeout      time.Duration
}

// pods is a running deployment, with the takes of its users.
type pods struct {
	*testnode.Cluster
	log     testlog.Log
	cpus    map[int]*testnode.CPULimit // by host
	callers sync.WaitGroup

	mu    sync.Mutex
	asked map[[2]string]int64  // by limit and key
	takes map[string][]podTake // by limit, in the order of their ends
}

type podTake struct {
	testnode.Call
	key         string
	withinBurst bool // even with all takes of the key that had begun by its end
}

func inPods(t *testing.T, spec podSpec, story func(*pods)) {
	t.Run(fmt.Sprintf("%+v", spec), func(t *testing.T) {
		simulate(t, func(t *testing.T) {
			p := &pods{Cluster: testnode.NewCluster(t, scale.FirstSeed()), cpus: map[int]*testnode.CPULimit{},
				asked: map[[2]string]int64{}, takes: map[string][]podTake{}}
			p.Random, p.Gap = testnode.NewRandom(scale.FirstSeed(), 1), 37*time.Millisecond
			p.SetDelay(time.Millisecond/8, time.Millisecond/2)
			p.Configure = instancesAfter(spec.Stateful)
			for host := 1; host <= spec.Limited; host++ {
				p.cpus[host] = p.LimitCPU(host)
			}
			hosts := p.Add(spec.Stateful+spec.Instances, testnode.Config{Join: testnode.Addrs(spec.Stateful),
				ForwardTimeout: spec.ForwardTimeout, Logger: p.log.Logger(),
				Limits: []jatah.Limit{podAPI, podDaily, podLogin, podHot, podStrict, podDeny}})
			if spec.Instances > 0 {
				p.Serve(hosts[spec.Stateful:]...)
			}
			time.Sleep(4 * time.Second)
			story(p)
		})
	})
}

// withAndWithoutLimits plays a story in pods of which none has a CPU limit, and in pods of which all have one.
func withAndWithoutLimits(t *testing.T, spec podSpec, story func(*pods)) {
	inPods(t, spec, story)
	spec.Limited = spec.Stateful + spec.Instances
	inPods(t, spec, story)
}

func (p *pods) random(below time.Duration) time.Duration {
	return time.Duration(p.Random.Int64N(int64(below)))
}

// crashAfter kills a pod. A silent one has lost its host, and refuses no connection.
func (p *pods) crashAfter(d time.Duration, host int, silent bool) {
	p.callers.Go(func() {
		time.Sleep(d)
		if silent {
			p.Isolate(host)
		}
		p.Crash(host)
	})
}

// take takes a token at a host, and records the result unless the host has crashed. A deadline of 0 is none.
func (p *pods) take(host int, l jatah.Limit, key string, deadline time.Duration) {
	p.cpus[host].Wait()
	ctx := context.Background()
	if deadline > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, deadline)
		defer cancel()
	}
	id := [2]string{l.Name, key}
	p.mu.Lock()
	p.asked[id]++
	p.mu.Unlock()
	began := time.Now()
	d := p.Limiter(host, l.Name).Take(ctx, key, 1)
	serves := slices.Contains(p.Serving(), host)
	p.mu.Lock()
	defer p.mu.Unlock()
	if serves {
		call := testnode.Call{Decision: d, Began: began, Took: time.Since(began)}
		p.takes[l.Name] = append(p.takes[l.Name], podTake{call, key, p.asked[id] <= l.Rate.Count})
	}
}

// scatter sends takes to random pods at random times of an interval, without waiting for the answers.
func (p *pods) scatter(l jatah.Limit, key string, takes int64, from, during time.Duration) {
	for range takes {
		at := from + p.random(during)
		p.callers.Go(func() {
			time.Sleep(at)
			p.take(p.Pick(), l, key, 0)
		})
	}
}

// offer plays ordinary users, users who spend exactly their burst, and users who ask for three bursts in a second.
func (p *pods) offer(seconds int64) {
	for _, l := range []jatah.Limit{podAPI, podDaily, podLogin} {
		burst := l.Rate.Count
		for i := range 20 {
			p.scatter(l, fmt.Sprint("ordinary", i), min(burst/2, seconds), 0, time.Duration(seconds)*time.Second)
		}
		for i := range time.Duration(seconds) {
			p.scatter(l, fmt.Sprint("heavy", int(i)), burst, i*time.Second, 2*time.Second)
			p.scatter(l, fmt.Sprint("flood", int(i)), max(3*burst, 60), i*time.Second, time.Second)
		}
	}
	p.callers.Wait()
}

// pace sends takes for new keys of podStrict to the first pod, at even intervals.
func (p *pods) pace(takes int, every time.Duration) {
	for i := range takes {
		p.callers.Go(func() { p.take(1, podStrict, fmt.Sprint(i), 0) })
		time.Sleep(every)
	}
	p.callers.Wait()
}

// podFigures are what the users of one limit have got.
type podFigures struct {
	testnode.Calls
	falseDenials int
	mostExtra    int64 // tokens beyond the limit, of any key
}

func (p *pods) figures(l jatah.Limit) (f podFigures) {
	first, admitted := map[string]time.Time{}, map[string]int64{}
	for _, x := range p.takes[l.Name] {
		if at, ok := first[x.key]; x.OK && (!ok || x.Began.Before(at)) {
			first[x.key] = x.Began
		}
	}
	for _, x := range p.takes[l.Name] {
		f.Calls = append(f.Calls, x.Call)
		if x.OK {
			admitted[x.key]++
			refill := l.Rate.Count * int64(x.Began.Add(x.Took).Sub(first[x.key])) / int64(l.Rate.Per)
			f.mostExtra = max(f.mostExtra, admitted[x.key]-l.Rate.Count-refill)
		} else if x.withinBurst {
			f.falseDenials++
		}
	}
	return f
}

// failuresLogged counts the lines about lost leases and changed members.
func (p *pods) failuresLogged() (n int) {
	for _, r := range slices.Concat(p.log.Find(slog.LevelInfo), p.log.Find(slog.LevelWarn)) {
		has := func(text string) bool { return strings.Contains(r.Message, text) }
		if has("has no lease") || has("on its own") || has("cannot reach") || strings.HasPrefix(r.Message, "member ") {
			n++
		}
	}
	return n
}

func TestACPULimitCostsNoTokenAndDeniesNobody(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	for _, spec := range scale.Rows(2,
		podSpec{Stateful: 3, Limited: 1}, podSpec{Stateful: 3, Instances: 6, Limited: 9},
		podSpec{Stateful: 3, Limited: 3}, podSpec{Stateful: 3, Instances: 6, Limited: 1},
		podSpec{Stateful: 10, Limited: 1}, podSpec{Stateful: 10, Limited: 10},
	) {
		inPods(t, spec, func(p *pods) {
			freeze := 50 * time.Millisecond
			if spec.Limited == 1 {
				freeze = 90 * time.Millisecond
			}
			for i := 1; i <= spec.Limited; i++ {
				p.cpus[i].Throttle(freeze, p.random(testnode.CPUPeriod))
			}
			logged := p.failuresLogged()
			p.offer(6)
			for _, l := range []jatah.Limit{podAPI, podDaily, podLogin} {
				f := p.figures(l)
				expect.Equal(p.T, "extra tokens of "+l.Name, f.mostExtra, 0)
				expect.Equal(p.T, "false denials of "+l.Name, f.falseDenials, 0)
				expect.InRange(p.T, "fallbacks of "+l.Name, f.ByFallback(), 0, len(f.Calls)/1000)
				expect.InRange(p.T, "the longest take of "+l.Name, f.Longest(), 0, 300*time.Millisecond)
			}
			expect.Equal(p.T, "failures in the log", p.failuresLogged()-logged, 0)
		})
	}
}

// The remaining tests guard the users whom a longer wait could harm.

func TestAFailedPodStallsNoCaller(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	for _, silent := range scale.Rows(1, true, false) {
		for _, victim := range scale.NightRows(1, 1, 2, 3) {
			withAndWithoutLimits(t, podSpec{Stateful: 3}, func(p *pods) {
				p.crashAfter(1437*time.Millisecond, victim, silent)
				p.offer(3)
				slowPercent := 5
				if len(p.cpus) > 0 { // recalls from the failed pod take longer too
					slowPercent = 10
				}
				for _, l := range []jatah.Limit{podAPI, podDaily} {
					f := p.figures(l)
					expect.InRange(p.T, "the longest take of "+l.Name, f.Longest(), 0, 300*time.Millisecond)
					expect.InRange(p.T, "slow takes of "+l.Name, f.SlowerThan(40*time.Millisecond), 0, len(f.Calls)*slowPercent/100)
					expect.InRange(p.T, "extra tokens of "+l.Name, f.mostExtra, 0, l.Rate.Count)
					expect.Equal(p.T, "false denials of "+l.Name, f.falseDenials, 0)
				}
			})
		}
	}
}

// A proxy gives up after 100 ms, and the node does not know that.
func TestWithoutCPULimitsACallerWithAnUntoldTimeoutGetsAnAnswer(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	inPods(t, podSpec{Stateful: 3}, func(p *pods) {
		p.crashAfter(237*time.Millisecond, 2, true)
		p.pace(750, 2*time.Millisecond)
		expect.InRange(p.T, "the longest take", p.figures(podStrict).Longest(), 0, 100*time.Millisecond)
	})
}

func TestALoweredForwardTimeoutKeepsItsShortWaits(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	withAndWithoutLimits(t, podSpec{Stateful: 3, ForwardTimeout: 10 * time.Millisecond}, func(p *pods) {
		p.crashAfter(1437*time.Millisecond, 2, true)
		p.offer(3)
		expect.InRange(p.T, "the longest take", p.figures(podAPI).Longest(), 0, 25*time.Millisecond)
	})
}

func TestAChosenForwardTimeoutIsTheWait(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	for _, timeout := range scale.Rows(1, 50*time.Millisecond, 100*time.Millisecond) {
		withAndWithoutLimits(t, podSpec{Stateful: 3, ForwardTimeout: timeout}, func(p *pods) {
			p.crashAfter(237*time.Millisecond, 2, true)
			p.pace(750, 2*time.Millisecond)
			expect.InRange(p.T, "the longest take", p.figures(podStrict).Longest(), 0, timeout+20*time.Millisecond)
		})
	}
}

func TestAHotKeyStaysLocalInPods(t *testing.T) {
	t.Parallel()
	scale.SkipIfSmall(t)
	withAndWithoutLimits(t, podSpec{Stateful: 3}, func(p *pods) {
		burst := podHot.Rate.Count
		for key := range 4 {
			p.scatter(podHot, fmt.Sprint(key), burst*9/10, 0, 200*time.Millisecond)
			p.scatter(podHot, fmt.Sprint(key), 3*burst*96/100, 200*time.Millisecond, 3*time.Second)
		}
		p.callers.Wait()
		f := p.figures(podHot)
		expect.InRange(p.T, "takes that have waited", f.Waited(), 0, len(f.Calls)/10)
	})
}

// An instance fails while it has allowances. All servers are healthy, and each key asks for three bursts.
func TestAFailedInstanceSendsNobodyToTheFallback(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	const ms = time.Millisecond
	type row struct {
		limit    jatah.Limit
		deadline time.Duration
		silent   bool
	}
	for _, c := range scale.Rows(1, row{podAPI, 100 * ms, false}, row{podAPI, 100 * ms, true},
		row{podAPI, 200 * ms, true}, row{podAPI, 0, true}, row{podDeny, 100 * ms, true}, row{podAPI, 20 * ms, true},
	) {
		withAndWithoutLimits(t, podSpec{Stateful: 3, Instances: 4}, func(p *pods) {
			for i := range 400 {
				p.take(4+i%4, c.limit, fmt.Sprint("warm", i), 0)
				time.Sleep(3 * ms)
			}
			p.crashAfter(0, 7, c.silent)
			for i := range 300 {
				for key := range 6 {
					p.callers.Go(func() { p.take(4+i%3, c.limit, fmt.Sprint(key), c.deadline) })
				}
				time.Sleep(2 * ms)
			}
			p.callers.Wait()
			f := p.figures(c.limit)
			if tooShortForARecall := c.deadline == 20*ms; !tooShortForARecall {
				expect.Equal(p.T, fmt.Sprint("fallbacks with a deadline of ", c.deadline), f.ByFallback(), 0)
			}
			expect.Equal(p.T, fmt.Sprint("extra tokens with a deadline of ", c.deadline), f.mostExtra, 0)
		})
	}
}

// An overloaded owner answers after 120 ms, for as long as the overload lasts.
func TestALatePodIsSkippedAndReported(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	withAndWithoutLimits(t, podSpec{Stateful: 3}, func(p *pods) {
		p.DelayTo(2, []int{1, 3}, 120*time.Millisecond, 120*time.Millisecond)
		p.pace(1000, 10*time.Millisecond)
		expect.InRange(p.T, "takes that skipped the owner", p.Node(1).Inspect().Stats().Forward.Late, 1, 1000)
		expect.InRange(p.T, "takes over 100 ms", p.figures(podStrict).SlowerThan(100*time.Millisecond), 0, 100)
		if !strings.Contains(p.log.String(), "an owner answers late") {
			p.T.Error("the late owner is not reported")
		}
	})
}
