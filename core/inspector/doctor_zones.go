package inspector

import (
	"fmt"
	"maps"
	"slices"

	"github.com/jatah-io/jatah/internal/display"
)

// checkZones checks how the stateful members are spread over zones, unless none of them has a zone.
func (w *review) checkZones() {
	byZone, voters := map[string][]string{}, map[string]int{}
	allVoters := 0
	for _, m := range w.info.Members {
		if !m.InView || m.IsInstance {
			continue
		}
		byZone[m.Zone] = append(byZone[m.Zone], m.Name)
		if m.Voter {
			voters[m.Zone]++
			allVoters++
		}
	}
	without := byZone[""]
	delete(byZone, "")
	if len(byZone) == 0 || countStateful(w.info) < 2 {
		return
	}
	if len(without) > 0 {
		report := w.note // each deployment that adds zones passes through this state
		with := slices.Concat(slices.Collect(maps.Values(byZone))...)
		if min(w.longestUptime(with), w.longestUptime(without)) > longestDeployment {
			report = w.problem
		}
		report("zones", without,
			fmt.Sprintf("No zone is set for %s, but other nodes have one. "+
				"So a key's owner and its backup may be in the same zone.", display.List(without)),
			"Set cluster.zone on every peer and server.")
		return
	}
	for _, zone := range slices.Sorted(maps.Keys(byZone)) {
		hasHalfOfVotes := voters[zone] > 0 && 2*voters[zone] >= allVoters
		switch {
		case len(byZone) == 1:
			w.note("zones", byZone[zone],
				fmt.Sprintf("All nodes are in the zone %s. If it fails, every key and its backup are lost.", zone),
				"Spread the nodes over three zones, if you have them.")
		case hasHalfOfVotes:
			w.note("zones", byZone[zone],
				fmt.Sprintf("The zone %s has %d of %s for the leader. Without it, the other nodes have no majority, "+
					"and fallback decides until grace is over.", zone, voters[zone], display.Plural(allVoters, "vote")),
				"Keep nodes running in at least three zones, and bring back those that have failed.")
		}
	}
}
