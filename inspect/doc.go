// Package inspect shows the members, counters, busiest keys and problems of a running cluster.
//
//	for _, m := range node.Inspect().Info().Members {
//		fmt.Println(m.Name, m.State)
//	}
//
// [Node.Info], [Node.Stats] and [Node.Events] read this node's memory. [Node.ClusterStats], [Node.Top] and
// [Node.Doctor] ask all members, and name the members that did not answer. [Node.Explain] says why
// a key is refused. No call changes a limit or a key.
package inspect
