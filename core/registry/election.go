package registry

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// unplannedDelay is how long a definition must lead if no proposal and no Close explains its lead. The other instances
// may only be cut off, and an outage must not elect whichever old worker is still connected.
const unplannedDelay = time.Minute

// election chooses the definitions that the servers adopt. It lasts for one term of a leader, and has no I/O or clock.
//
// The definition with the most connected instances wins, and a tie changes nothing. So a deployment converts each key
// once, and so does its rollback. If the newest definition won, a canary or a restarted old worker would rule.
type election struct {
	results     map[string]result    // by name; the latest, until it is due for renewal
	losingSince map[string]time.Time // by name; since when the adopted definition has not had the most votes
}

func newElection() *election { return &election{results: map[string]result{}} }

type result struct {
	definition string
	at         time.Time
}

// votes describes the instances that have one definition.
type votes struct {
	connected int
	proposed  bool // by one that is connected: see proposalTime
	left      bool // one has called Close in the last seconds
}

func (v votes) plus(other votes) votes {
	return votes{v.connected + other.connected, v.proposed || other.proposed, v.left || other.left}
}

// decide returns the definitions that are to be written to the register now, sorted by name. adopted returns what the
// register has for a name, or nil. A winner that the caller could not write is returned again only after renewInterval.
//
// An instance offers an empty definition in place of one that is too large, which is a vote for adopting none.
func (e *election) decide(instances []instance, adopted func(string) []byte, now time.Time) (due []offeredLimit) {
	maps.DeleteFunc(e.results, func(_ string, r result) bool { return now.Sub(r.at) >= renewInterval })
	tally, losingSince := countVotes(instances), map[string]time.Time{}
	for _, name := range slices.Sorted(maps.Keys(tally)) {
		candidates, current := tally[name], string(adopted(name))
		winner := chooseWinner(candidates, current)
		last, decided := e.results[name]
		isNew := !decided || winner != last.definition
		replaces := current != "" && current != winner // if the winner is not new, a late write of the previous leader
		planned := candidates[winner].proposed || candidates[current].left
		since := cmp.Or(e.losingSince[name], now)
		tooEarly := !planned && now.Sub(since) < unplannedDelay
		switch {
		case candidates[winner].connected == 0: // nobody renews the entry, so it expires
		case isNew && replaces && tooEarly:
			losingSince[name] = since
		case isNew || replaces:
			e.results[name] = result{winner, now}
			due = append(due, offeredLimit{name, []byte(winner)})
		}
	}
	e.losingSince = losingSince
	return due
}

// countVotes returns the votes by name and definition.
func countVotes(instances []instance) map[string]map[string]votes {
	byOffer := map[*instanceOffer]votes{} // so that the limits of a program are visited once, and not for each instance
	for _, in := range instances {
		vote := votes{left: in.left}
		if in.connected && !in.left {
			vote.connected = 1
		}
		byOffer[in.offer] = byOffer[in.offer].plus(vote)
	}
	tally := map[string]map[string]votes{}
	for offer, v := range byOffer {
		for _, l := range offer.Limits {
			if tally[l.Name] == nil {
				tally[l.Name] = map[string]votes{}
			}
			_, proposes := slices.BinarySearch(offer.Proposed, l.Name)
			v.proposed = proposes && v.connected > 0
			definition := string(l.Definition)
			tally[l.Name][definition] = tally[l.Name][definition].plus(v)
		}
	}
	return tally
}

// chooseWinner returns the definition with the most votes. A tie changes nothing.
func chooseWinner(candidates map[string]votes, current string) string {
	winner := current
	for _, definition := range slices.Sorted(maps.Keys(candidates)) {
		if candidates[definition].connected > candidates[winner].connected {
			winner = definition
		}
	}
	return winner
}
