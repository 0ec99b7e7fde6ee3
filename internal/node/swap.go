package node

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jatah-io/jatah/cluster/fanout"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/errtext"
	"github.com/jatah-io/jatah/internal/node/errs"
	"github.com/jatah-io/jatah/internal/node/parts"
	"github.com/jatah-io/jatah/internal/wire"
)

const (
	swapTopic = "jatah.swap"
	swapWait  = announceWait + 2*time.Second // for the answer of the coordinator
)

// swapQuestion asks the coordinator to change a limit in the register.
type swapQuestion struct {
	Name, Actor string
	Old         []byte // the SHA-256 of the encoded definition that must be there, or of nothing
	Next        []byte // encoded; empty: remove the limit
}

// swapAnswer says why the coordinator has changed nothing. It is zero after a change.
type swapAnswer struct {
	Class int // 1 + an index of swapErrors
	Text  string
}

// swapErrors are the errors that keep their class on the way from the coordinator. The order is part of the protocol.
var swapErrors = []error{errs.ErrChanged, errs.ErrFull, errs.ErrNotSaved}

// CompareAndPublish is [Node.Publish] of next, but only if the published definition of the name still equals old.
// A nil old means that this node has no such limit. A nil next removes the limit, as [Node.Unpublish] does.
//
// The coordinator compares and writes in one step. So of two such changes of one definition, only one succeeds, also
// at different nodes. That needs a coordinator that has received the earlier change: a new one may lack it for a
// second or two. Publish and Unpublish do not go through the coordinator, and may overwrite any change.
//
// The errors are those of Publish and Unpublish, and ErrChanged. ErrUnreachable means that there is no coordinator, or
// that it has not answered. Only after that error may the change have been made.
func (n *Node) CompareAndPublish(ctx context.Context, name string, old, next *spec.Spec) error {
	q, err := n.prepareSwap(name, old, next)
	if err != nil {
		return err
	}
	q.Actor = n.parts.Actor(ctx)
	question := wire.Marshal(&q)
	if len(question) > fanout.MaxRequest {
		return errs.Explain(errs.ErrFull, "the definition has %d bytes; make it smaller", len(q.Next))
	}
	coordinator := n.inspect.Info().Leader
	if coordinator == "" {
		return errs.Explain(hybrid.ErrUnreachable, "this node knows of no coordinator, which must compare the limit")
	}
	ctx, cancel := context.WithTimeout(ctx, swapWait)
	defer cancel()
	var a swapAnswer
	answer, err := n.parts.Topics.Call(ctx, coordinator, swapTopic, question)
	if err == nil {
		err = wire.Unmarshal(answer, &a)
	}
	switch {
	case err != nil:
		return errs.Explain(hybrid.ErrUnreachable, "the coordinator %s has not confirmed the change: %w", coordinator, err)
	case a.Class == 0:
		return nil
	case a.Class < 0 || a.Class > len(swapErrors):
		return errs.Explain(hybrid.ErrUnreachable, "the coordinator %s has refused the change: %s", coordinator, a.Text)
	}
	return errs.Explain(swapErrors[a.Class-1], "at the coordinator %s: %s", coordinator, a.Text)
}

// prepareSwap checks a change as Publish and Unpublish do, and compares old with the definition in use.
func (n *Node) prepareSwap(name string, old, next *spec.Spec) (q swapQuestion, err error) {
	n.defining.Lock()
	defer n.defining.Unlock()
	if next == nil {
		err = n.checkUnpublish(name)
	} else {
		q.Next, err = n.checkPublish(next)
	}
	if err != nil {
		return q, err
	}
	if next != nil && next.Name != name {
		return q, fmt.Errorf("%w %q: it cannot replace %q; give both the same name", spec.ErrLimit, next.Name, name)
	}
	// The register may be ahead of the limits in use. Read it first, so that the sum is never of a later definition.
	encoded, _ := n.catalog.register.Get(name)
	n.syncPublished(name)
	current := n.catalog.inUse[name]
	unchanged := current == nil
	if old != nil {
		unchanged = current != nil && current.limit.WithDefaults().Equal(old.WithDefaults())
	}
	if !unchanged {
		return q, fmt.Errorf("%w: %q", errs.ErrChanged, name)
	}
	sum := sha256.Sum256(encoded)
	q.Name = name
	q.Old = sum[:]
	return q, nil
}

// answerSwap makes a change for CompareAndPublish, and tells the members before it answers.
func (n *Node) answerSwap(ctx context.Context, _ string, question []byte) ([]byte, error) {
	var q swapQuestion
	if err := wire.Unmarshal(question, &q); err != nil {
		return nil, err
	}
	if !n.parts.Settled() || n.inspect.Info().Leader != n.cfg.Node {
		return nil, errors.New("it is not the coordinator now")
	}
	err := n.swap(parts.WithActor(ctx, q.Actor), q)
	if err == nil {
		n.announce(ctx, q.Name, []string{q.Name})
		return wire.Marshal(&swapAnswer{}), nil
	}
	class := slices.IndexFunc(swapErrors, func(class error) bool { return errors.Is(err, class) })
	if class < 0 {
		return nil, err
	}
	return wire.Marshal(&swapAnswer{Class: class + 1, Text: errtext.Plain(err)}), nil
}

func (n *Node) swap(ctx context.Context, q swapQuestion) error {
	n.defining.Lock()
	defer n.defining.Unlock()
	encoded, _ := n.catalog.register.Get(q.Name)
	sum := sha256.Sum256(encoded)
	switch {
	case n.parts.Leaving.Load():
		return hybrid.ErrClosed
	case !bytes.Equal(sum[:], q.Old):
		return errs.Explain(errs.ErrChanged, "%q has another definition", q.Name)
	case len(q.Next) == 0:
		return n.changeLimit(ctx, q.Name, nil)
	}
	next, err := decodePublished(q.Name, q.Next)
	if err != nil || n.catalog.entries[q.Name].defines(next) {
		return err
	}
	return n.changeLimit(ctx, q.Name, q.Next)
}
