// Package inspect reports the members, statistics, top keys and health of a running cluster. It never changes a limit
// or a key.
//
//	for _, m := range node.Inspect().Info().Members {
//		fmt.Println(m.Name, m.State)
//	}
//
// [Node.Info], [Node.Stats] and [Node.Events] read local state only. [Node.ClusterStats], [Node.Top], [Node.Keys]
// and [Node.Doctor] query all members, and report which of them did not respond. [Node.Explain] tells why a key is
// denied.
package inspect
