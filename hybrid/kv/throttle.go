package kv

import (
	"crypto/sha256"
	"sync"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/kvhost"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/wire"
	"github.com/jatah-io/jatah/ring"
)

const (
	// longestPlainKey is the longest key that is its own ThrottleKey, in bytes. The keys of limits are no longer.
	longestPlainKey = 1024
	// digestMark begins every other ThrottleKey.
	digestMark = 0
)

// ThrottleKey returns the key to use with a throttle for a key of a space. Both keys are in the same slot.
//
// All throttles are one limit, so the result must distinguish the spaces.
// It must also be short, because it travels in single packets, and every node that holds escrow stores it.
// So the result is either the key itself, or has this form:
// digestMark, the space in one byte, a {tag} of the slot, and the SHA-256 of the key.
//
// budget.ClearedWith reads the space.
func ThrottleKey(space int, key string) string {
	looksLikeDigest := key != "" && key[0] == digestMark
	if space == 0 && len(key) <= longestPlainKey && !looksLikeDigest {
		return key
	}
	tag := slotTags()[ring.Slot(key)]
	sum := sha256.Sum256([]byte(key))
	name := make([]byte, 0, 2*sha256.Size)
	name = append(name, digestMark, byte(space), '{', tag[0], tag[1], '}')
	return string(append(name, sum[:]...))
}

// slotTags has two bytes for each slot, which as a {tag} put a key into that slot.
var slotTags = sync.OnceValue(func() *[ring.Slots][2]byte {
	var tags [ring.Slots][2]byte
	for n := range 1 << 16 {
		tag := [2]byte{byte(n >> 8), byte(n)}
		if tag[0] != '}' && tag[1] != '}' {
			tags[ring.Slot(string(tag[:]))] = tag
		}
	}
	return &tags
})

// anyPolicy is the policy of requests whose outcome depends on no quota.
var anyPolicy = func() *owner.Policy {
	rule, _ := bucket.Parse("1/s")
	return new(owner.NewPolicy(budget.ThrottleTable, quota.Quota{}, rule))
}()

// throttleRequest returns a request for the throttle of a key.
func (v *Values) throttleRequest(op owner.Op, key string) owner.Request {
	return owner.Request{Policy: anyPolicy, Key: key, Op: op,
		Hash: ring.Hash(v.Seed.Load(), budget.ThrottleTable, key), Partition: v.Partition(budget.ThrottleTable, key)}
}

// ThrottleInUse reports whether the throttle of a key has any usage.
func (r *Records) ThrottleInUse(space int, key string) bool {
	key = ThrottleKey(space, key)
	r.lock(r.partitionOf(space, key)).Unlock() // the throttle may be in another partition, which must be open too
	peek := r.v.throttleRequest(owner.Peek, key)
	var d owner.Decision
	r.v.cfg.Owner.Decide(r.v.cfg.Now(), &peek, &d)
	return d.Used > 0
}

// resetThrottle resets a throttle that this node owns, and makes every member forget it.
func (v *Values) resetThrottle(key string) {
	r := v.throttleRequest(owner.Reset, key)
	var d owner.Decision
	v.cfg.Owner.Decide(v.cfg.Now(), &r, &d)
	v.broadcast(resetMessage(key))
	v.ForgetThrottle(key)
}

// ForgetThrottle drops what this node has cached of a key's throttle. Call it when a Call has reset that throttle.
// The owner notifies all nodes too, but its message may be late or lost.
func (v *Values) ForgetThrottle(key string) { v.cfg.ForgetThrottle(v.throttleRequest(owner.Peek, key)) }

// ForgetThrottles is ForgetThrottle for all keys of a space. Call it when a Call has cleared that space.
func (v *Values) ForgetThrottles(space int) {
	first, count := v.partitions()
	v.forgetThrottlesIn(space, first, count)
}

func (v *Values) forgetThrottlesIn(space, first, count int) {
	v.cfg.ForgetThrottles(func(key string) bool {
		partition := v.Partition(budget.ThrottleTable, key)
		inRange := first <= partition && partition < first+count
		return inRange && budget.ClearedWith(budget.ThrottleTable, key) == tableOf(space)
	})
}

func resetMessage(key string) []byte {
	return append([]byte{kvhost.KindReset}, wire.Marshal(struct{ Key string }{key})...)
}

func clearMessage(space, first, count int) []byte {
	fields := struct{ Space, First, Count uint }{uint(space), uint(first), uint(count)}
	return append([]byte{kvhost.KindClear}, wire.Marshal(fields)...)
}

// broadcast sends a message to all other members.
func (v *Values) broadcast(msg []byte) {
	for _, peer := range v.cfg.Members.Routes().Members {
		if err := v.cfg.Network.Send(peer.Name, msg); err != nil {
			v.cfg.Stats.Unsent.Add(1)
		}
	}
}
