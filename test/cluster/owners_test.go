package clustertest

import (
	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/ring"
)

// ownersOf returns the owner and the backup of a key by the node's membership view. It sends no message.
func ownersOf(n *jatah.Node, limit, key string) (owner, backup string) {
	var names []string
	for _, m := range internalNode(n).Engine().Info().Members {
		if m.Partitions > 0 {
			names = append(names, m.Name)
		}
	}
	r, _ := ring.New(internalNode(n).Engine().Ring(), names)
	p := r.Partition(r.Hash(limit, key))
	owner, _ = r.Owner(p)
	backup, _ = r.Backup(p)
	return owner, backup
}

// ownerOf is the first result of ownersOf.
func ownerOf(n *jatah.Node, limit, key string) string {
	owner, _ := ownersOf(n, limit, key)
	return owner
}
