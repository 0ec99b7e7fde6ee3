package registry

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/core/internal/published"
	"github.com/jatah-io/jatah/internal/lib/replicated"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

var mergedName = published.OverrideName("api", spec.Override{Key: "ada"})

// entryParts has the plans of the overrides of one key that have not ended.
type entryParts struct{ timed, permanent string }

// A copyOfEntry is the register of one node, which holds the overrides of one key.
type copyOfEntry struct {
	*replicated.Register
	t *testing.T
}

// newCopy returns an empty register. As in f326d1ba, one that does not join lets the last writer win both parts.
func newCopy(t *testing.T, joins bool) copyOfEntry {
	c := copyOfEntry{replicated.New(nil), t}
	if joins {
		c.Combine = combineEntries
	}
	return c
}

func (c copyOfEntry) receive(records []byte) { expect.Is(c.t, "Restore", c.Restore(records), nil) }

func (c copyOfEntry) entry() *published.Override {
	value, ok := c.Get(mergedName)
	if !ok {
		return nil
	}
	entry, err := published.DecodeOverride(mergedName, value)
	expect.Is(c.t, "DecodeOverride", err, nil)
	return entry.InForce(time.Now())
}

func (c copyOfEntry) entryParts() (p entryParts) {
	for o := range c.entry().Both() {
		if o.Timed() {
			p.timed = o.Plan
		} else {
			p.permanent = o.Plan
		}
	}
	return p
}

// change makes a random change, and applies the documented rules to want, as if all nodes had seen it at once.
func (c copyOfEntry) change(rng *rand.Rand, plan string, want *entryParts) {
	old, seen := c.entry(), c.entryParts()
	o := published.Override{Limit: "api", Override: spec.Override{Key: "ada", Plan: plan}, At: time.Now()}
	var next *published.Override
	var keeps replicated.Part
	switch kind := rng.IntN(7); {
	case kind == 0 && seen.timed != "":
		next, keeps = old.Without(old)
		want.timed = ""
	case kind == 1 && seen.permanent != "":
		next, keeps = old.Without(slices.Collect(old.Both())[0])
		want.permanent = ""
	case kind == 2 && seen.permanent != "": // a nightly job repeats the contract
		o.Plan = seen.permanent
		next, keeps = o.Over(old, false)
		want.permanent = o.Plan
	case kind == 3: // an import that ends no timed override
		next, keeps = o.Over(old, true)
		want.permanent = plan
	case kind == 4:
		next, keeps = o.Over(old, false)
		*want = entryParts{permanent: plan}
	default:
		o.Until = o.At.Add(time.Hour)
		next, keeps = o.Over(old, false)
		want.timed = plan
	}
	if c.Combine == nil {
		keeps, *want = replicated.None, entryParts{}
	}
	write, err := writeOf(mergedName, next, keeps)
	expect.Is(c.t, "writeOf", err, nil)
	change, err := c.Prepare(write)
	expect.Is(c.t, "Prepare", err, nil)
	c.Commit(change)
	if c.Combine == nil {
		*want = c.entryParts()
	}
}

// changeAtRandom makes changes at nodes that have missed some of the earlier ones. It returns all records that a node
// has had. Without a pause, the changes have equal versions, and their order is unknown.
func changeAtRandom(rng *rand.Rand, nodes []copyOfEntry, pause time.Duration) (history [][]byte, want entryParts) {
	for i := range 1 + rng.IntN(8) {
		time.Sleep(pause)
		node := nodes[rng.IntN(len(nodes))]
		for len(history) > 0 && rng.IntN(2) == 0 {
			node.receive(history[rng.IntN(len(history))])
			history = append(history, node.Encode())
		}
		node.change(rng, fmt.Sprint("plan", i), &want)
		history = append(history, node.Encode())
	}
	return history, want
}

// settle lets the nodes exchange their records until all have the same.
func settle(t *testing.T, rng *rand.Rand, nodes []copyOfEntry) {
	t.Helper()
	checksums := func(c copyOfEntry) []byte {
		sums, _ := c.ServeSums(append([]byte{0xdc, 0, 64}, make([]byte, 64)...)) // those of an empty register
		return sums
	}
	for range 3 {
		for _, i := range rng.Perm(len(nodes) * len(nodes)) {
			nodes[i/len(nodes)].receive(nodes[i%len(nodes)].Encode())
		}
	}
	for _, node := range nodes {
		if len(checksums(node)) == 0 || !slices.Equal(checksums(node), checksums(nodes[0])) {
			t.Fatal("the checksums differ, so the nodes would never stop pulling")
		}
	}
}

func TestAnyOrderOfDeliveryGivesTheSameEntry(t *testing.T) {
	for i := range scale.Times(300) {
		seed := scale.FirstSeed() + uint64(i)
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			nodes := []copyOfEntry{newCopy(t, true), newCopy(t, true), newCopy(t, seed%2 == 0), newCopy(t, seed%4 != 1)}
			simultaneous := seed%3 == 0
			pause := time.Second
			if simultaneous {
				pause = 0
			}
			history, want := changeAtRandom(rng, nodes, pause)
			expired := rng.IntN(3) == 0 // the records arrive when the timed overrides have expired
			if expired {
				time.Sleep(2 * time.Hour)
				want.timed = ""
				for _, node := range nodes {
					node.Expire()
				}
			}
			for round := range 3 {
				reader := newCopy(t, true)
				for _, k := range rng.Perm(len(history)) {
					reader.receive(history[k])
				}
				// The timed write of a node that does not join erases a permanent one only if the two have met in time.
				if unknown := simultaneous || expired && nodes[2].Combine == nil; unknown && round == 0 {
					want = reader.entryParts()
				}
				expect.Equal(t, fmt.Sprint("seed ", seed, ": after a random order"), reader.entryParts(), want)
				nodes = append(nodes, reader)
			}
			settle(t, rng, nodes)
			for _, node := range nodes {
				expect.Equal(t, fmt.Sprint("seed ", seed, ": in the end"), node.entryParts(), want)
			}
		})
	}
}
