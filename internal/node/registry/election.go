package registry

import (
	"maps"
	"slices"
	"time"
)

// missingTimeout is how long the leader keeps a definition for instances that have vanished without Close. They may
// only be cut off, and an outage must not elect whichever old worker is still connected.
const missingTimeout = time.Minute

// election chooses the definitions that the servers adopt. It lasts for one term of a leader, and has no I/O or clock.
//
// The definition with the most instances wins, and a tie changes nothing. So a deployment converts each key once, and
// so does its rollback. If the newest definition won, a canary or a restarted old worker would rule.
type election struct {
	began   time.Time
	voters  map[uint64]voter  // by process
	results map[string]result // by name; the latest, until it is due for renewal
}

type voter struct {
	offer        *instanceOffer
	missingSince time.Time // zero while it is connected
}

type result struct {
	definition string
	at         time.Time
}

// votes counts the instances that have one definition.
type votes struct{ present, missing int }

func (v votes) plus(other votes) votes {
	return votes{v.present + other.present, v.missing + other.missing}
}

func newElection(now time.Time) *election {
	return &election{began: now, voters: map[uint64]voter{}, results: map[string]result{}}
}

// decide returns the definitions that are to be written to the register now, sorted by name. adopted returns what the
// register has for a name, or nil. A winner that the caller could not write is returned again only after renewInterval.
//
// An instance offers an empty definition in place of one that is too large, which is a vote for adopting none.
func (e *election) decide(instances []instance, adopted func(string) []byte, now time.Time) (due []offeredLimit) {
	e.updateVoters(instances, now)
	maps.DeleteFunc(e.results, func(_ string, r result) bool { return now.Sub(r.at) >= renewInterval })
	tally := e.tally()
	for _, name := range slices.Sorted(maps.Keys(tally)) {
		current := string(adopted(name))
		last, decided := e.results[name]
		inherited := current != "" && !decided
		if inherited && now.Sub(e.began) < missingTimeout { // a new leader does not know who is missing
			continue
		}
		winner, ok := chooseWinner(tally[name], current)
		isNew := !decided || winner != last.definition
		overwritten := current != "" && current != winner // for example by a late write of the previous leader
		if ok && (isNew || overwritten) {
			e.results[name] = result{winner, now}
			due = append(due, offeredLimit{name, []byte(winner)})
		}
	}
	return due
}

// updateVoters adds the connected instances, and removes those that have left or have been missing for too long.
func (e *election) updateVoters(instances []instance, now time.Time) {
	for process, v := range e.voters { // each is missing unless the next loop finds it
		if v.missingSince.IsZero() {
			e.voters[process] = voter{v.offer, now}
		} else if now.Sub(v.missingSince) >= missingTimeout {
			delete(e.voters, process)
		}
	}
	for _, in := range instances {
		if in.left {
			delete(e.voters, in.process)
		} else if in.connected {
			e.voters[in.process] = voter{offer: in.offer}
		}
	}
}

// tally returns the votes by name and definition.
func (e *election) tally() map[string]map[string]votes {
	byOffer := map[*instanceOffer]votes{} // so that the limits of a program are visited once, and not for each instance
	for _, v := range e.voters {
		vote := votes{present: 1}
		if !v.missingSince.IsZero() {
			vote = votes{missing: 1}
		}
		byOffer[v.offer] = byOffer[v.offer].plus(vote)
	}
	tally := map[string]map[string]votes{}
	for offer, n := range byOffer {
		for _, l := range offer.Limits {
			if tally[l.Name] == nil {
				tally[l.Name] = map[string]votes{}
			}
			definition := string(l.Definition)
			tally[l.Name][definition] = tally[l.Name][definition].plus(n)
		}
	}
	return tally
}

// chooseWinner returns the definition with the most votes, and false if none has any. Missing instances count only for
// the current definition, or a canary that keeps crashing would become a majority.
func chooseWinner(candidates map[string]votes, current string) (winner string, ok bool) {
	winner, most := current, candidates[current].present+candidates[current].missing
	for _, definition := range slices.Sorted(maps.Keys(candidates)) {
		if n := candidates[definition].present; n > most {
			winner, most = definition, n
		}
	}
	return winner, most > 0
}
