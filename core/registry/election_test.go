package registry

import (
	"fmt"
	"testing"
	"time"
	"unicode"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestElection(t *testing.T) {
	// Each character of instances is one process. A letter is its definition, in upper case if the process has left.
	// A dot is a process that has vanished. The last process proposes its definition if a + follows.
	type step struct {
		second            int
		instances, writes string
	}
	for _, c := range []struct {
		name, inherited string
		steps           []step
	}{
		{"a tie changes nothing", "", []step{{0, "b", "b"}, {1, "ba+", ""}, {2, "baa+", "a"}, {3, "baab+", ""}}},
		{"an instance that leaves has no vote", "", []step{{0, "a", "a"}, {1, "Ab", "b"}}},
		{"an unplanned lead waits", "", []step{{0, "aab", "a"}, {90, "..b", ""}, {149, "..b", ""}, {150, "..b", "b"}}},
		{"missing instances elect nothing", "", []step{{0, "a", "a"}, {1, "ab", ""}, {2, "a.b", ""}, {3, "a..b", ""}}},
		{"a new leader waits too", "a", []step{{0, "b", ""}, {59, "b", ""}, {60, "b", "b"}}},
		{"a lead must be unbroken", "a", []step{{0, ".b", ""}, {30, "ab", "a"}, {60, ".b", ""}, {120, ".b", "b"}}},
		{"a proposal does not wait", "a", []step{{0, "..b+", "b"}}},
		{"only a Close of the loser counts", "a", []step{{0, ".bBC", ""}}},
		{"an entry is renewed while in use", "", []step{{0, "a", "a"}, {3599, "a", ""}, {3600, "a", "a"}, {7200, "A", ""}}},
	} {
		began := time.Now()
		e, adopted := newElection(), []byte(c.inherited)
		for _, s := range c.steps {
			var instances []instance
			for i, letter := range s.instances {
				if letter == '+' {
					instances[i-1].offer.Proposed = []string{"api"}
					break
				}
				offer := &instanceOffer{Limits: []offeredLimit{{"api", []byte{byte(unicode.ToLower(letter))}}}}
				instances = append(instances, instance{uint64(i), offer, letter != '.', unicode.IsUpper(letter)})
			}
			now, writes := began.Add(time.Duration(s.second)*time.Second), ""
			for _, winner := range e.decide(instances, func(string) []byte { return adopted }, now) {
				adopted, writes = winner.Definition, string(winner.Definition)
			}
			expect.Equal(t, fmt.Sprint(c.name, ", second ", s.second), writes, s.writes)
		}
	}
}

func TestAnElectionRepairsItsEntryButDoesNotRetryAFailure(t *testing.T) {
	now := time.Now()
	e := newElection()
	instances := []instance{{offer: &instanceOffer{Limits: []offeredLimit{{"api", []byte("a")}}}, connected: true}}
	writes := func(entry string) int {
		return len(e.decide(instances, func(string) []byte { return []byte(entry) }, now))
	}
	expect.Equal(t, "writes", []int{writes(""), writes(""), writes("b"), writes("a")}, []int{1, 0, 1, 0})
}
