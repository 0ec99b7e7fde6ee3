package hybrid

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"
)

// loops are the clock and the goroutines of an engine. Tests in virtual time call tick and poll themselves.
type loops struct {
	epoch    time.Time
	anchor   atomic.Int64 // the Unix time of epoch, plus the time for which the machine was suspended
	lastTick int64
	kick     chan struct{}

	mu      sync.Mutex
	closed  bool
	done    chan struct{}
	running sync.WaitGroup
}

func (l *loops) init() {
	l.epoch, l.kick, l.done = time.Now(), make(chan struct{}, 1), make(chan struct{})
	l.anchor.Store(l.epoch.UnixNano())
}

// wake asks for a poll.
func (l *loops) wake() {
	select {
	case l.kick <- struct{}{}:
	default:
	}
}

// spawn runs f on a goroutine that close waits for. After close it does nothing.
func (l *loops) spawn(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.running.Go(f)
	}
}

// repeat calls f after the time first, and then after the time that f returns, or when woken.
func (l *loops) repeat(first time.Duration, woken <-chan struct{}, f func() time.Duration) {
	t := time.NewTimer(first)
	l.spawn(func() {
		for {
			select {
			case <-l.done:
				return
			case <-woken:
			case <-t.C:
			}
			t.Reset(f())
		}
	})
}

func (l *loops) close() {
	l.mu.Lock()
	if !l.closed {
		close(l.done)
	}
	l.closed = true
	l.mu.Unlock()
	l.running.Wait()
}

// Now is the engine's clock, in ns since 1970. It reads the time of day once, at the start, and never goes back.
func (e *Engine) Now() int64 {
	if e.cfg.clock != nil {
		return e.cfg.clock()
	}
	return e.loops.anchor.Load() + int64(time.Since(e.loops.epoch))
}

// Run starts the loops that keep the engine going. Close ends them.
func (e *Engine) Run() {
	e.loops.repeat(e.cfg.Tick, nil, func() time.Duration {
		start := e.Now()
		e.tick(start)
		took := e.Now() - start
		e.stats.tick.Store(took)
		e.stats.ticking.note(took)
		return e.cfg.Tick - time.Duration(took)
	})
	e.loops.repeat(0, e.loops.kick, func() time.Duration {
		now := e.Now()
		return time.Duration(cmp.Or(e.poll(now), now+int64(time.Hour)) - now)
	})
	// The lease has its own goroutine, so it is renewed on time while the node is busy.
	boot := newBootClock()
	e.loops.repeat(0, nil, func() time.Duration {
		e.loops.anchor.Add(int64(boot.suspended()))
		return e.members.TickLease()
	})
}

// tick does what is due every sync interval.
func (e *Engine) tick(now int64) {
	e.noticePause(now)
	e.foldCells(now)
	e.tickCredit(now)
	e.tickPermits(now)
	if !e.alone() {
		e.tickStanding(now)
		e.members.Tick(now, e.leaving.Load())
		e.owner.Store.Tick(now)
		e.pay(now)
	}
	e.tickLimits(now)
	e.tickMemory(now)
}

// foldCells brings the records and the statistics up to date with the takes that took no lock.
func (e *Engine) foldCells(now int64) {
	e.owner.Fold(now)
	e.split.Fold(now)
}

func (e *Engine) noticePause(now int64) {
	away := now - cmp.Or(e.loops.lastTick, now)
	e.loops.lastTick = now
	if away-int64(e.cfg.Tick) > e.cfg.ttl()/2 && len(e.members.Routes().Sharers) > 1 {
		e.cfg.Logger.Warn("this node was paused", "for", time.Duration(away))
		e.stats.pauses.Add(1)
	}
}

// poll does what cannot wait for the tick. It returns when it wants to be called again, or 0.
func (e *Engine) poll(now int64) int64 {
	copies := e.owner.Store.MoveCopies(now)
	e.members.Poll()
	e.followMembers()
	records := e.owner.Store.Flush(now)
	e.standing.Poll(now)
	survey := e.survey(now)
	e.pay(now)
	asks := e.asks.Poll(now)
	resets := e.sendShareResets(now)
	return earliest(earliest(earliest(records, copies), earliest(survey, asks)), resets)
}

// earliest returns the earlier of two times. 0 means never.
func earliest(a, b int64) int64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }
