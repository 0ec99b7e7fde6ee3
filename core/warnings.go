package core

// Warnings describes the settings that are valid but have no effect. A node logs them when it starts.
func (c Config) Warnings() (all []string) {
	if c.Advertise != "" && c.alone() {
		all = append(all, "without Bind or Servers, this node runs alone and admits the whole limit by itself: "+
			"set Servers, or Bind and Join, or remove Advertise")
	}
	const onServers = " has no effect on an instance or a sidecar, which never starts a cluster: set it on the servers"
	if c.isInstance() && c.Expect != 0 {
		all = append(all, "Expect"+onServers)
	}
	if c.isInstance() && c.Grace != 0 {
		all = append(all, "Grace"+onServers)
	}
	if c.StateInterval != 0 && c.StateDir == "" {
		all = append(all, "StateInterval has no effect, because nothing is saved: set StateDir")
	}
	if c.Insecure && len(c.Secrets()) > 0 {
		all = append(all, "insecure has no effect, because the cluster has a secret: remove it")
	}
	return all
}
