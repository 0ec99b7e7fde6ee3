package allowance

import (
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/env"
	"github.com/jatah-io/jatah/hybrid/internal/index"
	"github.com/jatah-io/jatah/hybrid/internal/lowbalance"
	"github.com/jatah-io/jatah/hybrid/internal/membership"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/lib/budget"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

type noCounter struct{}

func (noCounter) Count(string, int64, int64, int64, int64) {}

const testNow = clock.Instant(time.Hour)

var theOwner = replica.MemberID{Name: "a", Process: 1}

// A session is a table whose only owner has accepted a slow quota, and has sent its empty board.
type session struct {
	*Table
	link   *link
	policy *owner.Policy
}

func inSession(t *testing.T, maxMemory int64) session {
	meter, err := bucket.Parse("1000000/24h")
	if err != nil {
		t.Fatal(err)
	}
	policy := owner.NewPolicy("api", quota.ID{}, meter)
	policy.HasAllowance = true
	e := env.Env{Now: func() clock.Instant { return testNow }, Wake: func() {}}
	s := session{policy: &policy, Table: NewTable(Config{Env: e, Tick: time.Second, SessionTTL: time.Minute,
		Budget: budget.New(0, maxMemory), Partitions: 1, Place: func(string, string) (uint64, int) { return 0, 0 },
		Members: membership.New(membership.Config{Node: "b", Process: 2, Env: e})})}
	s.nextView()
	s.link = s.routes.Load().links[0]
	s.accept()
	s.link.applyNews(&lowbalance.News{Start: 1, Complete: true}, testNow)
	s.link.readsBoard.Store(true)
	index.MakeRoom(&s.link.accounts)
	return s
}

func (s session) nextView() {
	s.SetView(testNow, &replica.Change{Owner: func(int) replica.MemberID { return theOwner }}, 3)
}

func (s session) accept() {
	s.link.renew(&flight{sent: testNow, policies: []*owner.Policy{s.policy}},
		&syncReply{accepted: []bool{true}, update: lowbalance.Update{End: s.link.cursor}})
}

// update applies the owner's next update of the low-balance set.
func (s session) update(u lowbalance.Update) {
	u.End = s.link.cursor + lowbalance.Position(max(1, len(u.Changes)))
	if len(u.Changes) == 0 {
		u.Changes = []lowbalance.Change{{Hash: 1 << 60}}
	}
	s.link.apply(&u)
}

func (s session) key(hash uint64) *Key {
	return &Key{Policy: s.policy, Name: strconv.FormatUint(hash, 10), Hash: hash, Counter: noCounter{}}
}

func (s session) take(hash uint64) (ok bool) {
	if a := s.Open(s.key(hash), 1, testNow); a != nil {
		_, ok = a.Spend(1, testNow)
	}
	return ok
}

// interrupt calls f once, when a take has checked the conditions of a new account, and has not added it yet.
func (s session) interrupt(f func()) {
	place := s.cfg.Place
	s.cfg.Place = func(limit, key string) (uint64, int) {
		s.cfg.Place = place
		f()
		return place(limit, key)
	}
}

func TestTheFirstTakeOfAKeyNeedsNoLock(t *testing.T) {
	s := inSession(t, 0)
	s.mu.Lock()
	defer s.mu.Unlock()
	_, opened := s.openNew(s.routes.Load(), s.link, s.key(1), 1, testNow)
	expect.Equal(t, "opened", opened, true)
	expect.Equal(t, "allowed", s.take(2), true)
}

func TestARevocationOvertakesTheOpeningOfAnAccount(t *testing.T) {
	for name, revoke := range map[string]func(session){
		"a low balance": func(s session) {
			s.update(lowbalance.Update{Nodes: 3, Changes: []lowbalance.Change{{Hash: 1, Low: true}}})
		},
		"a snapshot":             func(s session) { s.update(lowbalance.Update{Nodes: 3, Snapshot: true}) },
		"a restart of the board": func(s session) { s.link.applyNews(&lowbalance.News{Start: 2}, testNow+1) },
		"an owner's newer view":  func(s session) { s.pauseFor(replica.ViewID{Epoch: 1}, testNow) },
		"a new view":             session.nextView,
		"a stop":                 func(s session) { s.Stop(testNow) },
	} {
		s := inSession(t, 0)
		s.interrupt(func() { revoke(s) })
		expect.Equal(t, "allowed after "+name, s.take(1), false)
		s.sweep(testNow.Add(keepBalance))
		expect.Equal(t, "bytes that stay after "+name, s.bytes.Load(), 0)
	}
}

func TestAJoinOvertakesTheOpeningOfAnAccount(t *testing.T) {
	s := inSession(t, 0)
	s.interrupt(func() { s.update(lowbalance.Update{Nodes: 30}) })
	expect.Equal(t, "allowance", s.Open(s.key(1), 1, testNow).allowance, s.policy.Allowance(30))
}

// The take has added its account and checked the conditions again, and is about to open it.
func TestANewAccountThatWasClosedStaysClosed(t *testing.T) {
	for name, event := range map[string]func(*link){
		"a recall": (*link).closeAll,
		"a post": func(l *link) {
			l.applyNews(&lowbalance.News{Start: 1, Complete: true, Items: []lowbalance.Item{{Hash: 1}}}, testNow+1)
		},
	} {
		s := inSession(t, 0)
		a := newAccount(s.link, s.key(1), 3, testNow)
		index.Add(&s.link.accounts, a.hash, a)
		event(s.link)
		expect.Equal(t, "opened after "+name, a.openUnlessClosed(), false)
	}
}

// An owner ignores the deltas of an account whose id is lower than one that it has counted for the key.
func TestAStalledTakeGivesItsKeyAHigherID(t *testing.T) {
	s := inSession(t, 0)
	s.take(2) // keeps the index, when the other account goes
	var earlier owner.Delta
	s.interrupt(func() {
		s.take(1)
		a := index.Get(&s.link.accounts, 1)
		earlier = a.delta(testNow)
		a.confirm(earlier.Total)
		s.drop(a)
	})
	expect.Equal(t, "allowed", s.take(1), true)
	if later := index.Get(&s.link.accounts, 1).delta(testNow); later.Account <= earlier.Account {
		t.Errorf("the later delta has the id %d, and the earlier one %d", later.Account, earlier.Account)
	}
}

// A revocation takes long to close many accounts. Meanwhile, another goroutine tries to open one more.
func TestNoAccountOpensOnceARevocationHasClosedOne(t *testing.T) {
	scale.SkipIfQuick(t)
	const accounts, fresh = 20_000, 1 << 40
	for name, revoke := range map[string]func(s session, first *Account){
		"low balances": func(s session, first *Account) {
			changes := []lowbalance.Change{{Hash: fresh, Low: true}, {Hash: first.hash, Low: true}}
			s.update(lowbalance.Update{Nodes: 3, Changes: append(changes, make([]lowbalance.Change, accounts)...)})
		},
		"a snapshot":   func(s session, _ *Account) { s.update(lowbalance.Update{Nodes: 3, Snapshot: true}) },
		"more nodes":   func(s session, _ *Account) { s.update(lowbalance.Update{Nodes: 4}) },
		"a newer view": func(s session, _ *Account) { s.pauseFor(replica.ViewID{Epoch: 1}, testNow) },
		"a stop":       func(s session, _ *Account) { s.Stop(testNow) },
	} {
		t.Run(name, func(t *testing.T) {
			s := inSession(t, 0)
			s.link.inFlight = maxInFlight // so that no sync leaves
			for hash := range uint64(accounts) {
				s.Open(s.key(hash+1), 1, testNow)
			}
			var first *Account // that closeAll reaches
			for first = range index.All(&s.link.accounts) {
				break
			}
			var revoking sync.RWMutex // is locked while the revocation is undone
			var done atomic.Bool
			var taker sync.WaitGroup
			taker.Go(func() {
				for ; !done.Load(); runtime.Gosched() {
					revoking.RLock()
					if first.isClosed() {
						a, opened := s.openNew(s.routes.Load(), s.link, s.key(fresh), 1, testNow)
						if opened && a.allowance == first.allowance && !done.Swap(true) {
							t.Error("an account has opened behind the revocation")
						}
					}
					revoking.RUnlock()
				}
			})
			for round := 0; round < scale.Pick(10, 200) && !done.Load(); round++ {
				revoke(s, first)
				revoking.Lock()
				s.restore(fresh)
				revoking.Unlock()
			}
			done.Store(true)
			taker.Wait()
		})
	}
}

// restore undoes any revocation, and drops the account of one key.
func (s session) restore(drop uint64) {
	if a := index.Get(&s.link.accounts, drop); a != nil {
		s.drop(a)
	}
	s.stopped = false
	s.routes.Load().pausedUntil.Store(0)
	s.link.nodes.Store(3)
	s.link.low.Clear()
	s.accept()
	for a := range index.All(&s.link.accounts) {
		a.used.Store(0)
	}
}

func TestHowFarTheTableGrows(t *testing.T) {
	scale.SkipIfQuick(t)
	scale.SkipUnderRace(t)
	for name, c := range map[string]struct {
		maxMemory         int64
		keyLength         int
		lagging           bool
		leastMiB, mostMiB int64
	}{
		"short keys":    {maxMemory: 1 << 30, keyLength: 8, leastMiB: 48, mostMiB: 56},
		"long keys":     {maxMemory: 1 << 30, keyLength: 500, leastMiB: 12, mostMiB: 18},
		"little memory": {maxMemory: 64 << 20, keyLength: 8, leastMiB: 11, mostMiB: 12},
		"deltas wait":   {maxMemory: 1 << 30, keyLength: 8, lagging: true, leastMiB: 11, mostMiB: 12},
	} {
		s := inSession(t, c.maxMemory)
		if c.lagging {
			s.take(1 << 40)
			s.link.inFlight = maxInFlight
			s.Tick(testNow)
			s.Tick(testNow.Add(2 * s.cfg.Tick))
		}
		k := s.key(1)
		k.Name = strings.Repeat("k", c.keyLength)
		for s.Open(k, 1, testNow) != nil {
			k.Hash++
		}
		expect.InRange(t, name+": MiB", s.bytes.Load()>>20, c.leastMiB, c.mostMiB)
	}
}

// Takes open the account of a key just as a recall arrives for it. The answer must have all their tokens.
func TestARecallCountsTheTakesThatRaceWithIt(t *testing.T) {
	scale.SkipIfQuick(t)
	s := inSession(t, 0)
	table, l, take := s.Table, s.link, s.take
	var key, admitted atomic.Int64
	const keys = 20_000
	var takers sync.WaitGroup
	for range 4 {
		takers.Go(func() {
			for k := key.Load(); k < keys; k = key.Load() {
				if take(uint64(k)) {
					admitted.Add(1)
				}
			}
		})
	}
	var reported int64
	for k := range int64(keys) {
		key.Store(k)
		for range k % 2000 { // lets the takers get ahead by varying times
			key.Load()
		}
		table.mu.Lock()
		l.apply(&lowbalance.Update{End: l.cursor + 1, Nodes: 3, Changes: []lowbalance.Change{{Hash: uint64(k), Low: true}}})
		for _, a := range l.closed {
			reported += a.unconfirmed()
			a.confirm(a.total())
			table.drop(a)
		}
		l.pruneClosed()
		table.mu.Unlock()
	}
	key.Store(keys)
	takers.Wait()
	expect.Equal(t, "reported tokens", reported, admitted.Load())
	table.sweep(testNow.Add(keepBalance))
	expect.Equal(t, "bytes of accounts", table.bytes.Load(), 0)
}
