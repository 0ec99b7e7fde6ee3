package connections

// The process's limit on open files is divided so that no port can exhaust it. Clients get three quarters and incoming
// cluster streams an eighth. The lasting streams of instances get a sixteenth. The rest is reserved for outgoing
// streams, listeners, state files and reloads.

// unlimited is the limit on systems that have none, or a higher one.
const unlimited = 1 << 30

// FilesForClients returns how many client connections may be open at once, across all ports.
func FilesForClients() int {
	const minReserve = 32 // an idle node has about 10 open files
	n := fileLimit()
	return max(1, n-max(minReserve, n/4))
}

// FilesForCluster returns how many incoming cluster streams may be open at once.
func FilesForCluster() int { return max(4, fileLimit()/8) }

// FilesForInstances returns how many connections may be open at once for instances.
func FilesForInstances() int { return max(2, fileLimit()/16) }
