// Package inside gives our own layers, such as httpapi and the command, the parts of a node that users do not need.
// Its functions are safe for concurrent use.
package inside

import (
	"context"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/core"
	"github.com/jatah-io/jatah/internal/node/askall"
	"github.com/jatah-io/jatah/internal/node/keys"
	"github.com/jatah-io/jatah/internal/node/waiting"
)

// Bounds that the root package documents, in bytes.
const (
	MaxKey    = keys.Max
	MinMemory = core.MinMemory
)

// MaxParents is the most limits that can be above a limit.
const MaxParents = hybrid.MaxParents

// Terms is the definition that applies to one key. Callers share it, and must not change it.
type Terms = struct {
	jatah.Limit        // has the key's amounts, and neither Plans nor Overrides
	Plan        string // the plan of these amounts; "": they are the limit's own, or an override's
}

// Ask is a request whose limit and plan are already looked up. Limiter must not be nil.
type Ask = struct {
	Limiter *jatah.Limiter
	Key     string
	Cost    int64
}

// Receipt describes what a take did at one limit of a chain of parents.
type Receipt = hybrid.Receipt

// Functions of the root package. Its unexported originals have the details.
var (
	// Node returns all parts of a node.
	Node = core.Root.Node.(func(*jatah.Node) *core.Node)

	// Limiter returns the parts of a limiter.
	Limiter = core.Root.Limiter.(func(*jatah.Limiter) (*hybrid.Limit, *waiting.Room))

	// ParseLimit reads a definition as jatah.Node.Resolve does, without a node.
	ParseLimit = core.Root.ParseLimit.(func(text string) (jatah.Limit, hybrid.Spec, error))

	// TermsOf returns the terms of a key. One Limiter returns the same pointer for all keys of a plan until the
	// definition changes, so the pointer can be the key of a cache.
	TermsOf = core.Root.Terms.(func(l *jatah.Limiter, key string) *Terms)

	// HighestCost is jatah.Limiter.Cost for a path that a client has spelled.
	HighestCost = core.Root.HighestCost.(func(l *jatah.Limiter, path string) int64)

	// AppendBatch is jatah.Node.Batch that appends to ds. It allocates nothing if ds has room, the keys are known,
	// no other node is asked, and no limit has a parent.
	AppendBatch = core.Root.AppendBatch.(func(ctx context.Context, ds []jatah.Decision, asks []Ask) []jatah.Decision)

	// TakeAll is jatah.Node.TakeAll. If the Result is OK, the second result has the receipts for Commit.
	// With alone, it adds no parents, because reqs lists them.
	TakeAll = core.Root.TakeAll.(func(ctx context.Context, n *jatah.Node, reqs []jatah.Request,
		alone bool) (jatah.Result, *hybrid.All))

	correct = core.Root.Correct.(func(ctx context.Context, l *jatah.Limiter, key string, take jatah.Decision,
		chain []Receipt, c hybrid.Correction) (jatah.Decision, []Receipt))

	// Undo gives back n tokens of a take of which only the Decision is known. ago is the time since the take.
	// Under a parent, fewer tokens may come back than with Commit.
	Undo = core.Root.Undo.(func(ctx context.Context, l *jatah.Limiter, key string, n int64,
		take jatah.Decision, ago time.Duration) jatah.Decision)

	// AcquireFor is jatah.Limiter.Acquire for a client in another process. The permit outlives this node, except in
	// mode Split.
	AcquireFor = core.Root.AcquireFor.(func(ctx context.Context, l *jatah.Limiter, key string,
		ttl time.Duration) (*jatah.Permit, jatah.Decision))

	// Queued reports whether the limit is a queue, whose decisions can have a Delay.
	Queued = core.Root.Queued.(func(jatah.Limit) bool)

	// Equal compares two definitions field by field. Nil costs equal empty costs.
	Equal = core.Root.Equal.(func(a, b jatah.Limit) bool)
)

// Commit settles a take at its actual cost, as jatah.Reservation.Commit does. chain is nil without a parent.
// ago is the time since the take.
func Commit(ctx context.Context, a Ask, take jatah.Decision, chain []Receipt, actual int64, ago time.Duration) {
	if actual != a.Cost {
		correct(ctx, a.Limiter, a.Key, take, chain, hybrid.Correct(a.Cost, actual, ago))
	}
}

// Engine returns the engine of a node.
func Engine(n *jatah.Node) *hybrid.Engine { return Node(n).Engine }

// Topics returns the value with which a node asks and answers all members.
func Topics(n *jatah.Node) *askall.Topics { return Node(n).Topics }

// Release gives back a permit by its id, at any node. The error is jatah.ErrPermit if the permit is not held.
// With jatah.ErrUnreachable, this node tells the key's owner later.
func Release(ctx context.Context, l *jatah.Limiter, key, id string) error {
	if err := keys.Check(key); err != nil {
		return err
	}
	limit, _ := Limiter(l)
	return limit.Release(ctx, key, id)
}

// Renew is jatah.Permit.Renew by the permit's id, at any node. The error may also be jatah.ErrUnreachable.
func Renew(ctx context.Context, l *jatah.Limiter, key, id string, ttl time.Duration) (time.Duration, error) {
	if err := keys.Check(key); err != nil {
		return 0, err
	}
	limit, _ := Limiter(l)
	return limit.Renew(ctx, key, id, ttl)
}
