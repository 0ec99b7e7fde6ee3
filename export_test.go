package jatah

import (
	"github.com/jatah-io/jatah/ring"
)

// Queues is the number of keys that somebody waits for.
func Queues(l *Limiter) int { return l.queues.made().Size() }

// Owners returns the owner and the backup of a key by the node's table. Nobody is asked.
func Owners(n *Node, limit, key string) (owner, backup string) {
	var names []string
	for _, m := range n.e.Info().Members {
		if m.Partitions > 0 {
			names = append(names, m.Name)
		}
	}
	r, _ := ring.New(n.ring, names)
	p := r.Partition(r.Hash(limit, key))
	owner, _ = r.Owner(p)
	backup, _ = r.Backup(p)
	return owner, backup
}

// Owner is the first result of Owners.
func Owner(n *Node, limit, key string) string {
	owner, _ := Owners(n, limit, key)
	return owner
}
