package hybrid

import (
	"sync"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/kv"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/lazymap"
	"github.com/jatah-io/jatah/internal/wire"
)

// ThrottleLimit is the name under which statistics count the limits of Values.Throttle. No other limit can have it.
const ThrottleLimit = budget.ThrottleTable

// throttleBytes is about what a throttle takes in the cache.
const throttleBytes = 1536

// throttles are the token buckets whose amounts come with each request. All are plans of one limit.
// So a key keeps what it has used when a client names other amounts, and a reset of the key holds under all of them.
//
// A throttle that finds no room in the cache is transient: the owner decides each take. Its keys lose nothing.
type throttles struct {
	once  sync.Once
	limit *Limit
	plans lazymap.Map[throttle, *recentLimit]
}

type throttle struct {
	burst, count int64
	period       time.Duration
	mode         spec.Mode
}

// anyThrottle stands in requests whose outcome does not depend on any amounts.
var anyThrottle = func() *owner.Policy {
	rule, _ := bucket.Parse("1/s")
	return new(owner.NewPolicy(ThrottleLimit, Quota{}, rule))
}()

// Throttle returns a token bucket that holds burst tokens, and gains count in each period. Its keys are at the owners
// of their slots. With strict, the owner decides each take. The error wraps ErrSpec.
func (v *Values) Throttle(burst, count int64, period time.Duration, strict bool) (*Limit, error) {
	all := &v.throttles
	t := throttle{burst: burst, count: count, period: period, mode: spec.Hybrid}
	if strict {
		t.mode = spec.Strict
	}
	if recent, ok := lazymap.Load(&all.plans, t); ok {
		return recent.use(), nil
	}
	s := spec.Spec{Name: ThrottleLimit, Rate: bucket.Per(count, period), Burst: burst, Mode: t.mode}
	if burst < 1 { // in a Spec, 0 would mean the default
		return nil, spec.Errorf(&s, "burst is %d; it must be at least 1", burst)
	}
	if err := spec.Check(&s, nil, nil); err != nil {
		return nil, err
	}
	all.once.Do(func() { all.limit, _ = v.e.Define(s) }) // s has been checked
	l := &Limit{family: all.limit.family}
	l.define(Quota{Plan: t.mode.String(), Rates: quota.Pack(s.Rate), Burst: burst}, s)
	cacheFull := int64(lazymap.Len(&all.plans))*throttleBytes >= v.e.budget.ForThrottles()
	if cacheFull {
		l.def.Load().Transient = true
		return l, nil
	}
	recent, known := lazymap.LoadOrStore(&all.plans, t, &recentLimit{limit: l})
	if !known {
		v.e.budget.Add(budget.Definitions, throttleBytes)
	}
	return recent.limit, nil
}

// sweep forgets the throttles that were idle since the last sweep.
func (all *throttles) sweep(b *budget.Budget) {
	for t, recent := range lazymap.All(&all.plans) {
		if recent.idle.Swap(true) {
			lazymap.Delete(&all.plans, t)
			b.Add(budget.Definitions, -throttleBytes)
		}
	}
}

// findThrottle returns the throttle of a quota, or nil. The plan of a throttle is its mode.
func (v *Values) findThrottle(q Quota) *Limit {
	rates := q.Rates.List()
	if len(rates) != 1 {
		return nil
	}
	l, _ := v.Throttle(q.Burst, rates[0].Count, rates[0].Per, q.Plan == spec.Strict.String())
	return l
}

// ThrottleKey returns the key to give to a throttle, and to ForgetThrottle, for a key of a space.
// The result is short, also for a long key.
func ThrottleKey(space int, key string) string { return kv.ThrottleKey(space, key) }

// ForgetThrottle drops what this node remembers of a key's throttle. Call it when a Call has reset that throttle.
// The owner tells all nodes too, but its message may be late or lost. A refusal then lasts one more tick at most.
func (v *Values) ForgetThrottle(key string) {
	l, ok := v.e.Lookup(ThrottleLimit)
	if !ok {
		return
	}
	r := v.throttleRequest(key)
	v.e.allowances.Forget(&r)
	if entry := l.grants.Find(key); entry != nil {
		entry.Forget(owner.Reset)
		v.e.returnGrant(entry, owner.Recall{}, v.e.Now())
	}
}

// throttleRequest is a look at the throttle of a key.
func (v *Values) throttleRequest(key string) owner.Request {
	r := owner.Request{Policy: anyThrottle, Key: key, Op: owner.Peek}
	r.Hash, r.Partition = v.e.place(ThrottleLimit, key)
	return r
}

// throttleInUse is kv.Config.ThrottleInUse.
func (v *Values) throttleInUse(key string) bool {
	r := v.throttleRequest(key)
	var d owner.Decision
	v.e.owner.Decide(v.e.Now(), &r, &d)
	return d.Used > 0
}

// resetThrottle is kv.Config.ResetThrottle.
func (v *Values) resetThrottle(key string) {
	r := v.throttleRequest(key)
	r.Op = owner.Reset
	var d owner.Decision
	v.e.owner.Decide(v.e.Now(), &r, &d)
	v.announceReset(key)
}

// announceReset makes every member call ForgetThrottle.
func (v *Values) announceReset(key string) {
	msg := notice(kindThrottleReset, func(w *wire.Writer) {
		w.String(key)
	})
	v.tellOthers(msg)
	v.ForgetThrottle(key)
}

// announceClear is kv.Config.Cleared.
func (v *Values) announceClear(space, first, count int) {
	msg := notice(kindThrottlesCleared, func(w *wire.Writer) {
		w.Uint(uint64(space))
		w.Uint(uint64(first))
		w.Uint(uint64(count))
	})
	v.tellOthers(msg)
	v.forgetThrottlesIn(space, first, count)
}

// receiveClear takes in the message of announceClear.
func (v *Values) receiveClear(in *wire.Reader) {
	space := int(in.Uint() % Spaces)
	first := int(in.Uint())
	count := int(in.Uint())
	if in.Err() == nil {
		v.forgetThrottlesIn(space, first, count)
	}
}

// ForgetThrottles is ForgetThrottle for all keys of a space. Call it when a Call has cleared that space.
func (v *Values) ForgetThrottles(space int) {
	first, count := v.partitions()
	v.forgetThrottlesIn(space, first, count)
}

func (v *Values) forgetThrottlesIn(space, first, count int) {
	l, ok := v.e.Lookup(ThrottleLimit)
	if !ok || v.e.alone() {
		return
	}
	cleared := func(key string) bool {
		partition := v.partitionOfKey(key)
		inRange := first <= partition && partition < first+count
		return inRange && budget.ClearedWith(ThrottleLimit, key) == budget.ValueTableOf(space)
	}
	v.e.allowances.DropKeys(ThrottleLimit, cleared)
	for _, entry := range v.e.grants.Entries() {
		if l.grants.Find(entry.Key) == entry && cleared(entry.Key) {
			v.ForgetThrottle(entry.Key)
		}
	}
}

// tellOthers sends a message to all other members that may have credit.
func (v *Values) tellOthers(msg []byte) {
	for _, name := range v.e.members.Routes().Names {
		if name == v.e.members.Self.Name {
			continue
		}
		if err := v.e.cfg.Network.Send(name, msg); err != nil {
			v.e.stats.Unsent.Add(1)
		}
	}
}
