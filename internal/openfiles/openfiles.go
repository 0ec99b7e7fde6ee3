// Package openfiles divides the process's limit of open files, so that no port can use them all up.
//
// Clients get three quarters. Incoming streams of the cluster get an eighth. The rest remains for outgoing streams,
// listeners, state files and reloads.
package openfiles

// unlimited stands for the limit where the system has none, or a higher one.
const unlimited = 1 << 30

// ForClients returns how many connections of clients may be open at once, on all ports together.
func ForClients() int {
	const leastReserve = 32 // an idle node has about 10 files open
	n := limit()
	return max(1, n-max(leastReserve, n/4))
}

// ForCluster returns how many incoming streams of the cluster may be open at once.
func ForCluster() int { return max(4, limit()/8) }
