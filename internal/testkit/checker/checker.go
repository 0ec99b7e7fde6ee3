// Package judge checks the second promise of a cluster from outside: nobody innocent is refused.
//
// A [Judge] plays each key against one exact bucket, and charges that bucket with what the cluster admitted. A key is
// innocent while the bucket had room for each of its requests. No request of an innocent key may be refused.
// It serves the tests and programs that run whole nodes. The simulator in package hybrid has its own checker.
//
// Times are nanoseconds since the Unix epoch. Call the methods in the order of their times.
// Nothing here is safe for concurrent use.
package judge

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// Judge collects the verdict over many keys. The zero value is ready.
type Judge struct {
	// Lag is how late an owner may hear of a token that was spent on credit. The token begins to refill only then.
	// So the whole tokens that refill in Lag do not count as room, and a wait may be too long by Lag.
	// A limit of hours refills no whole token in that time: it is judged to the token.
	Lag time.Duration

	Served    int      // requests of innocent keys that passed
	Refused   int      // requests of innocent keys that were refused: each breaks the promise
	Excused   int      // requests of innocent keys that were refused, and that the caller does not count
	LongWaits int      // denials of other keys that named a longer wait than the exact bucket needs
	Excess    float64  // the deepest deficit of any exact bucket, in tokens, up to 8 limits: the first promise
	Examples  []string // the first of Refused and of LongWaits, in words

	keys []*Key
}

// Key is one key of one limit.
type Key struct {
	judge   *Judge
	name    string
	rule    *bucket.Rule
	exact   bucket.State // charged with what the cluster admitted
	alone   bucket.State // decides by itself, as one node would
	burst   float64      // at the start
	margin  float64      // whole tokens that refill in Judge.Lag
	pending int64        // tokens of requests that have no answer yet
	guilty  bool

	admitted, admittedAlone int64 // tokens
}

// Key begins a key that has used nothing. The name appears in Examples.
func (j *Judge) Key(name string, rule *bucket.Rule) *Key {
	k := &Key{judge: j, name: name, rule: rule, margin: j.margin(rule), burst: float64(max(1, rule.Limit()))}
	j.keys = append(j.keys, k)
	return k
}

func (j *Judge) margin(rule *bucket.Rule) (tokens float64) {
	for _, r := range rule.Spec().Rates {
		tokens = max(tokens, math.Floor(float64(r.Count)*float64(j.Lag)/float64(r.Per)))
	}
	return tokens
}

// Room returns the tokens that the exact bucket has.
func (k *Key) Room(now int64) float64 {
	return k.rule.Tokens(k.exact, now)
}

// Change gives the key another rule. newPlan says that the key changes its plan. Otherwise the limit changes.
func (k *Key) Change(now int64, rule *bucket.Rule, newPlan bool) {
	k.exact = rule.Convert(k.exact, now, k.rule, newPlan)
	k.alone = rule.Convert(k.alone, now, k.rule, newPlan)
	k.rule = rule
	k.margin = k.judge.margin(rule)
}

// Send notes a request. Admit, Refuse or Excuse must follow. Until then the request counts as if it had passed,
// because the cluster may decide requests in any order.
func (k *Key) Send(now, cost int64) {
	room := k.Room(now) - float64(k.pending)
	if k.admitted > 0 {
		room -= k.margin
	}
	if room < float64(cost) {
		k.guilty = true
	}
	k.pending += cost
	if k.rule.Remaining(k.alone, now) >= cost {
		k.alone = k.rule.Charge(k.alone, now, cost)
		k.admittedAlone += cost
	}
}

// Admit notes that a request passed.
func (k *Key) Admit(now, cost int64) {
	k.judge.Excess = max(k.judge.Excess, float64(cost)-k.Room(now))
	k.exact = k.rule.Charge(k.exact, now, cost)
	k.pending -= cost
	k.admitted += cost
	if !k.guilty {
		k.judge.Served++
	}
}

// Excuse notes a refusal that does not count: the key's owner was paused or dead, or the node was not ready.
func (k *Key) Excuse(cost int64) {
	k.pending -= cost
	if !k.guilty {
		k.judge.Excused++
	}
}

// maxExamples is how many refusals, and how many long waits, Examples describes.
const maxExamples = 4

// Refuse notes that a request was refused and told to wait. where describes the request for Examples.
func (k *Key) Refuse(now, cost int64, wait time.Duration, where string) {
	j := k.judge
	room := k.Room(now)
	k.pending -= cost
	after := bucket.State{Updated: k.exact.Updated, Data: slices.Clone(k.exact.Data)}
	exact := k.rule.Wait(k.rule.Charge(after, now, k.pending), now, cost)
	count := &j.Refused
	if k.guilty {
		count = &j.LongWaits
		if wait-j.Lag <= exact {
			return
		}
	}
	*count++
	if *count <= maxExamples {
		j.Examples = append(j.Examples, fmt.Sprintf(
			"%s: %s has used %d and has %.2f left; a cost of %d was told to wait %v, the exact bucket says %v",
			where, k.name, k.admitted, room, cost, wait, exact))
	}
}

// Utilization returns how much of the limit the keys got that are not innocent: the tokens that the cluster admitted,
// divided by the tokens that one node alone would have admitted. It is 1 if all keys are innocent.
// Tokens count as parts of their key's burst, so that large limits do not hide small ones.
func (j *Judge) Utilization() float64 {
	var admitted, alone float64
	for _, k := range j.keys {
		if k.guilty {
			admitted += float64(k.admitted) / k.burst
			alone += float64(k.admittedAlone) / k.burst
		}
	}
	if alone == 0 {
		return 1
	}
	return admitted / alone
}

// String returns the verdict in one line, followed by the examples.
func (j *Judge) String() string {
	line := fmt.Sprintf("innocent: %d served, %d refused, %d excused; others: %.1f %% used, %d long waits; excess %.2f",
		j.Served, j.Refused, j.Excused, 100*j.Utilization(), j.LongWaits, j.Excess)
	return strings.Join(append([]string{line}, j.Examples...), "\n")
}
