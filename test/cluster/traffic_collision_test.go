package cluster_test

import (
	"encoding/binary"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/ring"
)

// collidingKeys returns two keys of the limit "api" that have the same xxhash under nearly every seed. The second
// stripe of 32 bytes cancels a difference in the first.
func collidingKeys() (a, b string) {
	var prime1, inverseOfPrime2 uint64 = 11400714785074694791, 0x0ba79078168d4baf
	const firstStripe = 21 // where a stripe begins, given what ring.Hash writes before the key
	key := make([]byte, firstStripe+64)
	a = string(key)
	binary.LittleEndian.PutUint64(key[firstStripe:], inverseOfPrime2)
	binary.LittleEndian.PutUint64(key[firstStripe+32:], -(prime1<<31)*inverseOfPrime2)
	return a, string(key)
}

// The hash seed is no secret, so an attacker can craft a key with the hash of another. Nothing may be granted because
// of the hash alone.
func TestAResetFreesNoKeyWithTheSameHash(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	spent, other := collidingKeys()
	if ring.Hash(0, "api", spent) != ring.Hash(0, "api", other) {
		t.Fatal("the keys do not collide")
	}
	synctest.Test(t, func(t *testing.T) {
		limits := []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(1000), Algorithm: jatah.FixedWindow}}
		c := testnode.StartFleet(t, scale.FirstSeed(), 3, 3, limits)
		at := func(turn int) *jatah.Limiter { return c.Limiter(4+turn%3, "api") }
		limittest.WantOK(t, "the take of the whole limit", at(0).Take(t.Context(), spent, 1000))
		expect.Is(t, "Reset", at(0).Reset(t.Context(), other), nil)
		c.Route("api").Send("user%d", 300, 20*time.Millisecond) // until the cached denials have ended
		calls := testnode.Send(300, 0, func(i int) jatah.Decision { return at(i).Take(t.Context(), spent, 1) })
		expect.Equal(t, "allowed requests of the spent key", calls.Allowed(), 0)
	})
}
