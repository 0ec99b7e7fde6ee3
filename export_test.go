package jatah

import (
	"github.com/jatah-io/jatah/ring"
)

// Queues is the number of keys that somebody waits for.
func Queues(l *Limiter) int { return l.queues.Size() }

// Owner is the member that owns a key by the node's table. Nobody is asked.
func Owner(n *Node, limit, key string) string {
	var names []string
	for _, m := range n.e.Info().Members {
		if m.Partitions > 0 {
			names = append(names, m.Name)
		}
	}
	r, _ := ring.New(n.ring, names)
	name, _ := r.Owner(r.Partition(r.Hash(limit, key)))
	return name
}
