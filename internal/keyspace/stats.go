package keyspace

// PortStats is a snapshot of the counters of a node's Redis port.
type PortStats struct {
	Connections int               // open now
	Keys        int               // that this node owns now
	Accepted    uint64            // connections since the start
	Commands    uint64            // read from clients since the start
	Errors      map[string]uint64 // error replies since the start, by their code, such as "ERR"
	Unknown     string            // the name of the last command that the port did not know
}
