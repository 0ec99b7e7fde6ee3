package inspector

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/display"
	"github.com/jatah-io/jatah/internal/lib/roundtrip"
)

// membershipStatus is what a node knows of the membership view, the leader and its own lease.
type membershipStatus struct {
	Leader   string   // "": unknown
	Epoch    uint64   // 0 if it has no view
	Members  []string // sorted
	Leased   bool
	Lapses   uint64 // of its lease, during Uptime
	Uptime   time.Duration
	Farthest time.Duration // the longest round trip to another member
	Tick     time.Duration // the sync interval; 0: the default

	UnderReplicated int // as in inspect.Info
	Loss            inspect.Loss

	FarthestMember string // the other end of Farthest
	WAN            bool   // it runs under the profile wan
}

func (in *Inspector) membershipStatus() *membershipStatus {
	s, info := in.parts.Engine.Health(), in.parts.Engine.Info()
	return &membershipStatus{Leader: s.Leader, Epoch: s.Epoch, Members: slices.Sorted(slices.Values(s.Members)),
		Leased: s.Leased, Lapses: s.LeaseLapses, Uptime: time.Since(in.parts.Started),
		Farthest: info.Farthest, FarthestMember: info.FarthestMember, WAN: info.WAN, Tick: in.parts.SyncInterval,
		UnderReplicated: in.parts.Engine.UnderReplicated(), Loss: in.parts.Engine.Loss()}
}

// noteScaleDown records whether the other stateful members have all left gracefully. Being alone is then no fault.
func (in *Inspector) noteScaleDown(v *cluster.View) {
	// A view lists a member that has left only for some minutes, so a view without others changes nothing.
	isOther := func(m cluster.Member) bool { return m.Name != v.Self && !m.IsInstance }
	if slices.ContainsFunc(v.Members, isOther) {
		in.scaledDown.Store(false)
	} else if len(v.Lost) > 0 {
		in.scaledDown.Store(!slices.ContainsFunc(v.Lost, func(l cluster.Lost) bool { return !l.Left }))
	}
}

// checkSize checks the size of this node's membership view.
func (w *review) checkSize() {
	if w.info.Epoch == 0 {
		return
	}
	size := countStateful(w.info)
	lacksSeeds := size == 1 && len(w.missingSeeds) > 0
	switch {
	case size < w.expect:
		w.problem("members", nil,
			fmt.Sprintf("The cluster has %d of the %d peers or servers that are expected.", size, w.expect),
			"Start the others, or correct cluster.expect. If they run, their logs say why they do not join.")
	case lacksSeeds && w.scaledDown:
		w.note("join", []string{w.self},
			fmt.Sprintf("%s is the only peer or server of its cluster since the others have left, and join still lists %s.",
				w.self, display.List(w.missingSeeds)),
			"That is normal after a scale-down. If nodes run there again, run the doctor on one of them.")
	case lacksSeeds:
		w.problem("join", []string{w.self},
			fmt.Sprintf("%s is the only peer or server of its cluster, although join lists %s. "+
				"If nodes run there, they admit the whole limit again.", w.self, display.List(w.missingSeeds)),
			"Start those nodes, or remove them from cluster.join. If they run, check that their names resolve, "+
				"that no cluster.bind is a loopback address, and that the cluster port is open.")
	}
	outside := func(m inspect.MemberInfo) bool { return m.State == inspect.Alive && !m.InView && !m.IsInstance }
	if size == 2 && !slices.ContainsFunc(w.info.Members, outside) {
		w.note("two_nodes", nil,
			"Two nodes cannot tell a dead host from a network partition. If the leader stops responding, "+
				"the other node has no lease. On that node, fallback wait fails requests as unavailable, "+
				"and the fallbacks local and share use the whole limit after 3 s.",
			"Start a third peer or server, on a third host, if limits must hold and stay usable in that case.")
	}
}

// checkJoined looks for stateful nodes that are outside their cluster. An embedded peer serves requests even then, so
// nothing else may look wrong.
func (w *review) checkJoined() {
	for _, name := range w.stateful() {
		if why := w.reports[name].Apart; why != "" {
			w.problem("join", []string{name}, fmt.Sprintf("%s is not part of a cluster: %s.", name, why),
				"This is normal for a few seconds after a start. The node joins by itself once the cause is gone. "+
					"Until then, a peer decides by the fallback, and can admit the whole limit by itself.")
		}
	}
}

// manyServers is the number of owners above which their syncs take more packets than a central store would.
const manyServers = 10

// checkManyServers advises sidecars in place of many servers, which all own keys. Peers stand by instead.
func (w *review) checkManyServers() {
	servers := slices.DeleteFunc(w.names(), func(name string) bool { return !w.reports[name].IsServer })
	if len(servers) > manyServers {
		w.note("many_nodes", nil,
			fmt.Sprintf("%d servers own keys. They stay exact, but each node syncs with all of them, so "+
				"traffic grows with their number, and keys are lost if two of them are killed at once.", len(servers)),
			"Unless the keys need that many, keep three or five of them, and set cluster.servers on the others.")
	}
}

// checkAddresses looks for live stateful members that advertise the same address.
func (w *review) checkAddresses() {
	at := map[string][]string{}
	for _, m := range w.info.Members {
		if m.State == inspect.Alive && !m.IsInstance && m.Addr != "" {
			at[m.Addr] = append(at[m.Addr], m.Name)
		}
	}
	for _, addr := range slices.Sorted(maps.Keys(at)) {
		if names := at[addr]; len(names) > 1 {
			w.problem("addresses", names, fmt.Sprintf("%s announce the same address, %s.", display.List(names), addr),
				"Set cluster.advertise of each node to an address that leads to this process only.")
		}
	}
}

// checkEpochs looks for live nodes outside the membership view, and compares the views of the others.
func (w *review) checkEpochs() {
	const advice = "This is normal for a few seconds after a node joins or leaves. If it persists, " +
		"open the cluster port between all nodes, and see their logs."
	var newest membershipStatus // the one with the highest epoch
	for _, name := range w.stateful() {
		if s := w.reports[name].Membership; s != nil && s.Epoch > newest.Epoch {
			newest = *s
		}
	}
	views := map[string]string{}
	for _, name := range w.stateful() {
		switch s := w.reports[name].Membership; {
		case s == nil, w.reports[name].Apart != "": // checkJoined reports the latter
		case !s.Leased && !slices.Contains(newest.Members, name):
			w.problem("membership", []string{name}, name+" is running, but the leader has not admitted it.", advice)
		default:
			views[name] = fmt.Sprintf("%s (after change %d)", display.List(s.Members), s.Epoch)
		}
	}
	if groups, text := grouped(views); groups > 1 {
		w.problem("membership", slices.Sorted(maps.Keys(views)), "The nodes list different members: "+text+".", advice)
	}
}

// checkBackups looks for members with under-replicated partitions.
func (w *review) checkBackups() {
	for _, name := range w.names() {
		if s := w.reports[name].Membership; s != nil && s.UnderReplicated > 0 {
			w.problem("backups", []string{name},
				fmt.Sprintf("%s owns %s without a complete backup. If it crashes now, keys are lost.",
					name, display.Plural(s.UnderReplicated, "partition")),
				"This is normal for some seconds after a node joins or leaves; stop no other node meanwhile. "+
					"If it persists, look for a broken link, or for a node whose memory is full.")
		}
	}
}

// checkLoss adds up the partitions that have lost both copies.
func (w *review) checkLoss() {
	var sum inspect.Loss
	for _, name := range w.names() {
		if s := w.reports[name].Membership; s != nil {
			sum = sum.Plus(s.Loss)
		}
	}
	if sum.Partitions == 0 {
		return
	}
	share, at := display.Loss(sum, w.info.Partitions)
	w.problem("loss", nil,
		fmt.Sprintf("About %s of the keys have lost their usage: %d of %d partitions lost both copies, last at %s.",
			share, sum.Partitions, w.info.Partitions, at),
		"If the failed nodes have state files, start them. Otherwise restore long quotas from a backup, and set "+
			"state_dir. This finding clears when the slowest quota has refilled, or after 24 hours.")
}

// A lease lapses often if it has lapsed manyLapses times, and more than once in lapseEvery on average.
// Single lapses are normal: the death of a leader can cost every member one.
const (
	manyLapses = 5
	lapseEvery = time.Hour
)

// checkLeases looks for members without a leader, without a lease, or with a lease that lapses often.
func (w *review) checkLeases() {
	var leaderless []string
	for _, name := range w.stateful() {
		switch s := w.reports[name].Membership; {
		case s == nil || s.Epoch == 0:
		case s.Leader == "":
			leaderless = append(leaderless, name)
		case !s.Leased:
			w.problem("lease", []string{name},
				fmt.Sprintf("%s has no lease from the leader %s, so it cannot decide for its keys.", name, s.Leader),
				"Check that the leader runs, and that the cluster port is open between it and all nodes.")
		case s.Lapses >= manyLapses && s.Lapses > uint64(s.Uptime/lapseEvery):
			w.note("lease", []string{name},
				fmt.Sprintf("The lease of %s has lapsed %d times in %v.", name, s.Lapses, s.Uptime.Round(time.Second)),
				"Fallback decides for its keys each time. Look for lost packets, and for CPU throttling "+
					"on this node and on the leader.")
		}
	}
	if len(leaderless) > 0 {
		w.problem("leader", leaderless, fmt.Sprintf("No leader is known to %s.", display.List(leaderless)),
			"A leader needs a majority of the nodes that elect it. Start the missing nodes, or repair the network. "+
				"If a node is gone for good, run: jatah forget NODE.")
	}
}

// crossRegionRTT is the round trip from which members count as being in different regions.
const crossRegionRTT = 20 * time.Millisecond

// farthest returns the member that has measured the longest round trip, among those with or without the profile wan.
func (w *review) farthest(wan bool) (name string, worst membershipStatus) {
	for _, member := range w.names() {
		if s := w.reports[member].Membership; s != nil && s.WAN == wan && s.Farthest > worst.Farthest {
			name, worst = member, *s
		}
	}
	return name, worst
}

// checkProfile looks for a round trip that is too long for a member without the profile wan.
func (w *review) checkProfile() {
	const allowed = roundtrip.MaxLAN
	name, worst := w.farthest(false)
	trip := worst.Farthest.Round(time.Millisecond)
	if trip <= allowed {
		return
	}
	ends := []string{name, worst.FarthestMember}
	slices.Sort(ends)
	problem := fmt.Sprintf("The round trip from %s to %s takes %v. Without the profile wan, timeouts allow for only %v, "+
		"so the fallback may decide.", name, worst.FarthestMember, trip, allowed)
	for _, m := range w.info.Members {
		if m.IsInstance && slices.Contains(ends, m.Name) {
			problem += fmt.Sprintf(" More requests of the instance %s may wait for an owner.", m.Name)
		}
	}
	w.problem("distance", ends, problem,
		"If the nodes are close to each other, one of them or the network is overloaded, so check their CPU usage. "+
			"Only if they are far apart, set cluster.profile (Config.Profile) to wan on all peers and servers, "+
			"or preferably run one cluster in each region.")
}

// checkDistance looks at the longest round trip under the profile wan.
func (w *review) checkDistance() {
	name, worst := w.farthest(true)
	trip := worst.Farthest.Round(time.Millisecond)
	seen := fmt.Sprintf("The round trip from %s to %s takes %v.", name, worst.FarthestMember, trip)
	// Elections set the limit, because their timeouts are a few ticks. Leases would survive a round trip of four ticks.
	longest := max(worst.Tick, 100*time.Millisecond) * 8 / 5
	switch {
	case trip > longest:
		const step = 50 * time.Millisecond
		enough := (trip*5/8 + step).Truncate(step)
		w.problem("distance", []string{name}, seen+" Leases expire if the leader fails, because an election takes "+
			"too long, and the fallback decides then.",
			fmt.Sprintf("Set cluster.sync_interval to %v on all peers and servers, or run one cluster in each region.",
				enough))
	case trip >= crossRegionRTT:
		w.note("distance", []string{name}, seen+" Bunched requests and those near a limit can wait several times as long, "+
			"and a region that is cut off denies users who are within their limit.",
			"Run one cluster in each region, unless the regions must share their limits.")
	}
}
