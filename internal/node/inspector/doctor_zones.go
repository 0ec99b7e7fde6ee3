package inspector

import (
	"fmt"
	"maps"
	"slices"
)

// checkZones checks how the stateful members are spread over zones, unless none of them has a zone.
func (w *review) checkZones() {
	members, voters := map[string][]string{}, map[string]int{}
	allVoters := 0
	for _, m := range w.info.Members {
		if !m.InView || m.IsInstance {
			continue
		}
		members[m.Zone] = append(members[m.Zone], m.Name)
		if m.Voter {
			voters[m.Zone]++
			allVoters++
		}
	}
	without := members[""]
	delete(members, "")
	if len(members) == 0 || countStateful(w.info) < 2 {
		return
	}
	if len(without) > 0 {
		w.problem("zones", without,
			fmt.Sprintf("No zone is set for %s, but other nodes have one. "+
				"So a key's owner and its backup may be in the same zone.", list(without)),
			"Set cluster.zone on every peer and server.")
		return
	}
	for _, zone := range slices.Sorted(maps.Keys(members)) {
		hasHalfOfVotes := voters[zone] > 0 && 2*voters[zone] >= allVoters
		switch {
		case len(members) == 1:
			w.note("zones", members[zone],
				fmt.Sprintf("All nodes are in the zone %s. If it fails, every key and its backup are lost.", zone),
				"Spread the nodes over three zones, if you have them.")
		case hasHalfOfVotes:
			w.note("zones", members[zone],
				fmt.Sprintf("The zone %s has %d of %s. Without it, the other nodes have no majority, "+
					"and fallback decides until grace is over.", zone, voters[zone], Plural(allVoters, "voter")),
				"Keep nodes running in at least three zones, and bring back those that have failed.")
		}
	}
}
