// Package inspect reports the members, statistics, keys and health of a running cluster. It never changes a limit or a
// key.
//
//	for _, m := range node.Inspect().Info().Members {
//		fmt.Println(m.Name, m.State)
//	}
//
// Start with [Node]. Its methods Info, Stats and Events read local state only. Top, Keys, Explain and Doctor query
// all members, and report which of them did not respond.
package inspect

import (
	"context"

	"github.com/jatah-io/jatah/internal/lib/keys"
)

// Node shows one node and its cluster. Get it from [github.com/jatah-io/jatah.Node.Inspect]. It is safe for concurrent
// use.
//
// Later versions may add methods, so a fake for your tests should embed the interface.
type Node interface {
	// Info describes the cluster as this node sees it.
	Info() Info

	// Stats returns this node's statistics.
	Stats() Stats

	// Top collects the top keys of a limit in the last minute from all members. Each list has up to count keys, 1 to
	// [MaxTop]. The limit "" means all limits, or about the first 2000 by name.
	//
	// Top waits until all have responded or ctx ends, and for at most 2 s if ctx has no deadline. The error is
	// jatah.ErrUnknownLimit, jatah.ErrInvalid for a bad count, or jatah.ErrClosed.
	//
	// For each limit and list, a node tracks 512 keys, including every key with more than 1/256 of the node's usage or
	// denials in a minute. Usage from allowances and grants appears after the next sync.
	Top(ctx context.Context, limit string, count int) (Top, error)

	// Keys lists the keys of a limit that are in use anywhere in the cluster. A key that stays in use throughout a
	// listing appears exactly once, even if the membership changes. Usage from allowances and grants appears after the
	// next sync. In split mode, Used is the sum over all members.
	//
	// Each page costs every owner a scan of all its keys, so prefer large pages.
	//
	// Keys waits for unresponsive owners until ctx ends, or for 10 s if it has no deadline. It then returns
	// jatah.ErrNoAnswer, and you can retry with the same cursor. Other errors are jatah.ErrUnknownLimit,
	// jatah.ErrInvalid and jatah.ErrClosed.
	Keys(ctx context.Context, q KeysQuery) (KeyPage, error)

	// Explain describes how the limits treat a key, and the composite keys that have it as a part. An address also
	// matches its normalized form. Explain lists the keys that are in use, were denied or have an override, each under
	// its current plan. If q.Limit is set, it always lists the key itself.
	//
	// Each member keeps its denials for a day, in a 64th of Config.MaxMemory, and hands them off when it leaves. If a
	// member is killed instead, the result names it in Lost. Its denials then count only as far as the key's owner has
	// issued them, which excludes those that the member repeated from its cache.
	//
	// Explain takes at most about 3.5 s. Unresponsive members are not an error; the result names them. The errors are
	// jatah.ErrUnknownLimit, jatah.ErrInvalid for a bad key, and jatah.ErrClosed.
	Explain(ctx context.Context, q ExplainQuery) (Explanations, error)

	// Doctor diagnoses problems in the whole cluster, such as blocked ports or clock skew, and gives advice. Each
	// peer or server probes the others with small packets, full-size packets and a stream, at most once a second.
	// Each instance or sidecar reports the servers to which it has no connection.
	//
	// Doctor waits until all have responded or ctx ends, and for at most 5 s if ctx has no deadline. The only error is
	// jatah.ErrClosed.
	Doctor(ctx context.Context) (Diagnosis, error)

	// AddChecks makes Node.Doctor, on any member, include the findings of the program around this node, such as a
	// failed reload. Doctor sets their Nodes. checks must be safe for concurrent use.
	AddChecks(checks func() []Finding)

	// Events returns the retained events whose Seq is above since, oldest first. Pass 0 to get all. A node retains its
	// last 256 events, and in addition the last 100 administrative changes.
	Events(since uint64) []Event

	// Note adds an application's own event to the log. It sets Seq and Time, truncates long texts, and does not block.
	Note(e Event)

	// Published reports whether this node uses a published definition of the limit rather than a local one.
	Published(limit string) bool
}

// SplitKey returns the parts that [github.com/jatah-io/jatah.Key] has joined. Any other key is one part.
func SplitKey(key string) []string { return keys.Split(key) }
