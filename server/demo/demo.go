package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/testkit/proc"
)

// nodes is the size of the smallest cluster that keeps a majority after one crash.
const nodes = 3

// Options says what to show. Every field is needed.
type Options struct {
	Limit      spec.Spec
	Duration   time.Duration // the least time of the load; it lasts until the killed node is back
	Executable string        // is run with `serve` and its flags
	Environ    []string      // of the nodes
	Out        io.Writer
	Terminal   bool // Out can move its cursor
}

// The node is killed and restarted after these fractions of the duration.
const (
	killAfter    = 0.40
	restartAfter = 0.60
	afterReturn  = 0.10 // the least fraction that remains after the node's return
)

// scenario is one run of the demo.
type scenario struct {
	Options
	logs      string // a directory for the logs of the nodes
	processes []*process
	services  []*service
	journal   *journal
	load      *load
	screen    screen
	busy      int // gets most of the requests
	victim    int // owner of the hot key, which is killed

	length time.Duration // the measured time of the load

	mu     sync.Mutex
	states [nodes]string
	fault  fault
}

// fault records the times of the victim's events, and how often a busy machine paused a node.
type fault struct {
	killed, back time.Duration
	pausesBefore int // until the kill
	pauses       int // in the whole run
}

// countPauses adds up the pauses of all nodes.
func (s *scenario) countPauses() int {
	n := 0
	for _, p := range s.processes {
		n += p.pauses()
	}
	return n
}

// The first user sends more than the limit allows. The other users stay below the limit.
var users = []string{"ada", "ben", "cleo", "dan", "eva", "finn"}

// These parts of all requests go to the hot key and to the busy node.
const (
	hotShare  = 0.7
	busyShare = 0.9
)

// offeredPerSecond returns five times the limit, so the hot key gets 3.5 times. A lower bound keeps slow limits
// interesting. An upper bound fits two cores.
func offeredPerSecond(rate float64) float64 { return min(max(5*rate, 200), 2000) }

func perSecond(r jatah.Rate) float64 { return float64(r.Count) / r.Per.Seconds() }

// burst returns the given or default burst.
func burst(l spec.Spec) int64 {
	if l.Burst == 0 {
		return l.Rate.Count
	}
	return l.Burst
}

// Run shows the demo and reports whether both promises were kept. It returns an error if ctx ends early or a node does
// not start. All processes are gone when it returns.
func Run(ctx context.Context, o Options) (kept bool, err error) {
	s := &scenario{Options: o, screen: newScreen(o.Out, o.Terminal)}
	defer s.screen.close()
	if s.logs, err = os.MkdirTemp("", "jatah-demo-"); err != nil {
		return false, fmt.Errorf("demo: %w", err)
	}
	defer func() { _ = os.RemoveAll(s.logs) }() // a leftover temporary directory does not spoil the demo
	defer s.cleanUp()
	s.screen.note(fmt.Sprintf("three nodes on this machine, limit %s: %s per user, burst %d, %s",
		o.Limit.Name, o.Limit.Rate, burst(o.Limit), o.Limit.Mode))
	s.screen.note("starting them; they are ready when they have agreed on the members, in about 2 s")
	if err := s.startAll(ctx); err != nil {
		return false, err
	}
	if err := s.runLoad(ctx); err != nil {
		return false, err
	}
	s.fault.pauses += s.countPauses()
	v := conclude(s)
	for _, line := range v.lines {
		s.screen.note(line)
	}
	return v.kept, nil
}

// startAll starts a service for each node, and the nodes.
func (s *scenario) startAll(ctx context.Context) error {
	s.journal = newJournal(users)
	// The services take their ports first, so that they cannot take a port that was chosen for a node.
	for i := range nodes {
		service, err := startService(i, s.Limit.Name, s.journal)
		if err != nil {
			return fmt.Errorf("demo: %w", err)
		}
		s.services = append(s.services, service)
	}
	addresses, err := proc.Addresses(2 * nodes)
	if err != nil {
		return fmt.Errorf("demo: %w", err)
	}
	for i := range nodes {
		s.states[i] = "starting"
		p := &process{name: fmt.Sprintf("n%d", i+1), http: addresses[i]}
		p.spec = proc.Spec{Name: "node " + p.name, Program: s.Executable, Env: s.Environ, Dir: s.logs}
		p.spec.Args = []string{"serve", "--node", p.name, "--http", p.http, "--bind", addresses[nodes+i],
			"--expect", fmt.Sprint(nodes), "--limit", compact(s.Limit)}
		for j := range nodes {
			if j != i {
				p.spec.Args = append(p.spec.Args, "--join", addresses[nodes+j])
			}
		}
		s.processes = append(s.processes, p)
		s.services[i].api = "http://" + p.http
		if err := p.start(ctx); err != nil {
			return fmt.Errorf("demo: %w", err)
		}
	}
	for i, p := range s.processes {
		if err := p.ready(ctx); err != nil {
			return fmt.Errorf("demo: %w", err)
		}
		s.setState(i, "up")
	}
	return s.choose(ctx)
}

// compact is a limit in the form of the flag --limit.
func compact(l spec.Spec) string {
	return fmt.Sprintf("%s=%s,burst=%d,mode=%s,fallback=%s,overshoot=%g", l.Name, l.Rate, burst(l), l.Mode, l.Fallback,
		l.Overshoot)
}

// choose picks the victim and the busy node. The victim owns the hot key, because that crash hurts most.
func (s *scenario) choose(ctx context.Context) error {
	owner, err := s.services[0].owner(ctx, users[0])
	if err != nil {
		return fmt.Errorf("demo: %w", err)
	}
	for i, p := range s.processes {
		if p.name == owner {
			s.victim = i
		}
	}
	s.busy = (s.victim + 1) % nodes
	return nil
}

// runLoad offers the load, and causes the fault meanwhile.
func (s *scenario) runLoad(ctx context.Context) error {
	s.load = &load{services: s.services, perSec: offeredPerSecond(perSecond(s.Limit.Rate)), names: users}
	for i := range nodes {
		p := (1 - busyShare) / (nodes - 1)
		if i == s.busy {
			p = busyShare
		}
		s.load.nodes = append(s.load.nodes, p)
	}
	for i := range users {
		p := (1 - hotShare) / float64(len(users)-1)
		if i == 0 {
			p = hotShare
		}
		s.load.keys = append(s.load.keys, p)
	}
	s.screen.note(fmt.Sprintf("%.0f requests/s, 90 %% of them to %s; %s alone sends %.0f/s; %s owns %s's tokens",
		s.load.perSec, s.name(s.busy), users[0], hotShare*s.load.perSec, s.name(s.victim), users[0]))
	s.screen.note(fmt.Sprintf("try a service yourself: curl 'http://%s/hello?user=you'", s.services[s.busy].addr))

	s.journal.start = time.Now() // no request is under way yet
	run, end := context.WithCancel(ctx)
	defer end()
	var parts sync.WaitGroup
	parts.Go(func() { s.load.run(run, rand.New(rand.NewPCG(1, 2))) })
	parts.Go(func() { s.draw(run) })
	err := s.killAndRestart(run)
	s.length = s.journal.now()
	end()
	parts.Wait()
	if ctx.Err() != nil {
		return errors.New("demo: stopped early")
	}
	return err
}

func (s *scenario) name(i int) string { return s.processes[i].name }

// killAndRestart kills the victim and brings it back. It returns at the end of the run, or when ctx ends.
func (s *scenario) killAndRestart(ctx context.Context) error {
	if !sleep(ctx, time.Duration(killAfter*float64(s.Duration))) {
		return nil
	}
	p := s.processes[s.victim]
	pausesOfAll := s.countPauses()
	pausesOfVictim := p.pauses() // its counters die with it
	killed := s.journal.now()
	if err := p.Kill(); err != nil {
		return fmt.Errorf("demo: %w", err)
	}
	s.mu.Lock()
	s.fault = fault{killed: killed, pausesBefore: pausesOfAll, pauses: pausesOfVictim}
	s.mu.Unlock()
	s.setState(s.victim, "killed")
	s.load.down[s.victim].Store(true)
	s.screen.note(fmt.Sprintf("%5.1f s  kill -9 %s; its requests go to the others", killed.Seconds(), p.name))

	if !sleep(ctx, time.Duration(restartAfter*float64(s.Duration))-s.journal.now()) {
		return nil
	}
	restarted := s.journal.now()
	if err := p.start(ctx); err != nil {
		return fmt.Errorf("demo: %w", err)
	}
	s.setState(s.victim, "starting")
	s.screen.note(fmt.Sprintf("%5.1f s  %s is started again", restarted.Seconds(), p.name))
	if err := p.ready(ctx); err != nil {
		return fmt.Errorf("demo: %w", err)
	}
	back := s.journal.now()
	s.mu.Lock()
	s.fault.back = back
	s.mu.Unlock()
	s.load.down[s.victim].Store(false)
	s.setState(s.victim, "up")
	s.screen.note(fmt.Sprintf("%5.1f s  %s is ready and gets requests again", back.Seconds(), p.name))
	sleep(ctx, max(s.Duration-back, time.Duration(afterReturn*float64(s.Duration))))
	return nil
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

func (s *scenario) setState(node int, state string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.states[node] = state
}

// cleanUp stops all services and processes.
func (s *scenario) cleanUp() {
	for _, service := range s.services {
		service.close()
	}
	var ended sync.WaitGroup
	for _, p := range s.processes {
		if p.Process != nil {
			ended.Go(func() { _ = p.Stop() }) // the victim may be gone already
		}
	}
	ended.Wait()
}
