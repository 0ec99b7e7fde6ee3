package node

// logStart says with whom the node shares its limits. An instance that lacks a variable works like any other, but
// admits the whole limit by itself, and this line is the only sign of that. It is no warning, because running alone is
// right for a single process, a laptop and a test.
func (n *Node) logStart() {
	log := n.cfg.Logger.With("node", n.cfg.Node)
	switch {
	case n.cfg.alone():
		log.Info("started alone, so limits apply to this process only; to share them, set Config.Servers " +
			"(JATAH_CLUSTER_SERVERS), or Bind and Join (JATAH_CLUSTER_BIND, JATAH_CLUSTER_JOIN)")
	case n.cfg.stateless():
		log.Info("started as an instance", "servers", n.cfg.Servers)
	default:
		log.Info("started as a peer", "address", n.Addr(), "join", n.cfg.Join,
			"members", len(n.core.Cluster.View().Members))
	}
}
