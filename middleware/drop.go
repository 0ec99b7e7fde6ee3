package middleware

import (
	"fmt"
	"hash/maphash"
	"sync"
	"time"
)

// Drop stops answering a key that ignores its denials. Only [RuleSet.Middleware] drops, by a panic with
// http.ErrAbortHandler. That closes an HTTP/1 connection or resets an HTTP/2 stream.
type Drop struct {
	// After is how many denials of a key are answered in the period Within. Further ones are dropped. It must be
	// positive.
	After int
	// Within is the period for After. It must be positive.
	Within time.Duration
}

func (d *Drop) check(where string) error {
	if d == nil {
		return nil
	}
	if d.After < 1 || d.Within <= 0 || int64(d.Within) < int64(d.After) {
		return fmt.Errorf("%w: %s drops connections after %d denials within %v: give a number and a time above 0, "+
			"such as 100 within a minute",
			ErrConfig, where, d.After, d.Within)
	}
	return nil
}

const (
	dropSets = 1024 // with dropWays places each: 128 KiB
	dropWays = 4
)

// drops reports whether this denial gets no response.
func (v *Verdict) drops() bool {
	d := v.rule.response.Drop
	if d == nil || v.Err != nil {
		return false
	}
	now := time.Now()
	tooMany := false
	for i := range v.Takes {
		t := &v.Takes[i]
		if !t.denied || t.ownerUnresponsive() {
			continue
		}
		if v.set.drops.denied(t.Name, t.Key, d, now) {
			tooMany = true
		}
	}
	if tooMany {
		v.rule.counts.dropped.Add(1)
	}
	return tooMany
}

// drops tracks often denied keys in fixed memory. The hash has a secret seed, so clients cannot force collisions. A
// new key evicts the least denied key of its set. Too many keys therefore cause more responses, and never a drop of an
// innocent key.
type drops struct {
	seed  maphash.Seed
	epoch time.Time
	sets  [dropSets]dropSet
}

type dropSet struct {
	mu    sync.Mutex
	hash  [dropWays]uint64
	until [dropWays]time.Duration // when the denials expire, since the epoch; each adds Within/After
}

func newDrops() *drops { return &drops{seed: maphash.MakeSeed(), epoch: time.Now()} }

// denied counts a denial and reports whether to drop it.
func (s *drops) denied(limit, key string, d *Drop, at time.Time) bool {
	var h maphash.Hash
	h.SetSeed(s.seed)
	h.WriteString(limit)
	h.WriteByte(0) // a separator that no limit's name contains
	h.WriteString(key)
	sum := h.Sum64()
	return s.sets[sum%dropSets].denied(sum, d, at.Sub(s.epoch))
}

func (s *dropSet) denied(sum uint64, d *Drop, now time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := 0
	for i := range s.hash {
		if s.hash[i] == sum {
			at = i
			break
		}
		if s.until[i] < s.until[at] {
			at = i
		}
	}
	if s.hash[at] != sum {
		s.hash[at] = sum
		s.until[at] = 0
	}
	each := d.Within / time.Duration(d.After)
	most := each * time.Duration(d.After) // Within, rounded down by the division
	until := max(now, s.until[at]) + each
	s.until[at] = min(until, now+most) // a client that stops is answered again after Within/After
	return until > now+most
}
