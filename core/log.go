package core

import (
	"time"

	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/lib/errtext"
)

// logStart says with whom the node shares its limits. An instance that lacks a variable works like any other, but
// admits the whole limit by itself, and this line is the only sign of that. It is no warning, because running alone is
// right for a single process, a laptop and a test.
func (n *Node) logStart() {
	log := n.cfg.Logger.With("node", n.cfg.Node)
	switch {
	case n.cfg.alone():
		log.Info("started alone, so limits apply to this process only; to share them, set Config.Secret " +
			"(JATAH_CLUSTER_SECRET), and Join (JATAH_CLUSTER_JOIN) or Servers (JATAH_CLUSTER_SERVERS)")
	case n.cfg.isInstance():
		log.Info("started as an instance", "servers", n.cfg.Servers)
	case n.parts.Joined(): // otherwise awaitCluster has logged a warning
		log.Info("started as a peer", "address", n.Addr(), "join", n.cfg.Join,
			"members", len(n.parts.Cluster.View().Members))
	}
}

// logWait logs why the node is not ready, at growing intervals. An ordinary start ends before the first line.
func (n *Node) logWait() {
	began := time.Now()
	for pause := 3 * time.Second; ; pause = min(2*pause, time.Minute) {
		chans.Sleep(n.Done(), pause)
		err := n.Ready()
		if err == nil || n.Err() != nil || n.parts.Leaving.Load() {
			return
		}
		n.cfg.Logger.Info("waiting to become ready", "waited", time.Since(began).Round(time.Second),
			"reason", errtext.Message(err))
	}
}

// logJoin follows a peer that has started without a cluster. The service looks healthy meanwhile, although this peer
// counts by itself, so logJoin repeats a warning every minute until the peer has joined.
func (n *Node) logJoin() {
	for !n.parts.AwaitJoin(n.Done(), time.After(time.Minute)) {
		if n.parts.Leaving.Load() {
			return
		}
		if why := n.parts.WhyApart(); why != nil {
			n.cfg.Logger.Warn("still without a cluster, so the fallback decides", "reason", errtext.Message(why))
		}
	}
	view := n.parts.Cluster.View()
	if !view.SeedQuorum && len(view.Members) == 1 {
		n.cfg.Logger.Warn("formed a cluster of its own, because most seeds have not answered within Config.Grace; " +
			"if other peers run, this peer counts separately from them until it reaches them")
		return
	}
	n.cfg.Logger.Info("joined a cluster, so the owners decide from now on", "members", len(view.Members))
}
