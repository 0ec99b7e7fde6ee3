package registry

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jatah-io/jatah/core/audit"
	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/nodeerr"
	"github.com/jatah-io/jatah/internal/spec"
)

const (
	swapTopic   = "jatah.swap"
	swapTimeout = announceTimeout + 2*time.Second // for the leader's response
)

// swapRequest asks the leader to change a limit in the register.
type swapRequest struct {
	Name, Actor string
	Old         []byte // the SHA-256 of the encoded definition that must be there, or of nothing
	Next        []byte // encoded; empty: remove the limit
}

// swapResponse says why the leader has changed nothing. It is zero after a change.
type swapResponse struct {
	Class int // 1 + an index of swapErrors
	Text  string
}

// swapErrors are the errors that keep their class on the way from the leader. The order is part of the protocol.
var swapErrors = []error{nodeerr.ErrChanged, nodeerr.ErrFull, nodeerr.ErrNotSaved}

// CompareAndPublish is [Registry.Publish] of next, but only if the published or default definition still equals old.
// A nil old means that this node has no such limit. A nil next removes the limit, as [Registry.Unpublish] does.
//
// The leader compares and writes atomically, so only one of two concurrent changes succeeds. A newly elected leader may
// lack the earlier change for a second or two. Publish and Unpublish bypass the leader, and may overwrite any change.
//
// The errors are those of Publish and Unpublish, and ErrChanged. ErrNoAnswer means that there is no leader, or that
// it has not responded. Only after that error may the change have been made.
func (r *Registry) CompareAndPublish(ctx context.Context, name string, old, next *spec.Spec) error {
	q := swapRequest{Name: name, Actor: audit.Actor(ctx, r.parts.Name)}
	if err := r.change(func() error { return r.prepareSwap(&q, old, next) }); err != nil {
		return err
	}
	request := wire.Marshal(&q)
	if len(request) > fanout.MaxRequest {
		return nodeerr.Explain(nodeerr.ErrFull, "the definition has %d bytes; make it smaller", len(q.Next))
	}
	leader := r.inspector.Info().Leader
	if leader == "" {
		return nodeerr.Explain(hybrid.ErrNoAnswer, "a conditional change needs a leader, and this node knows "+
			"of no leader")
	}
	a, err := fanout.Ask[swapResponse](ctx, r.parts.Topics, leader, swapTopic, request, swapTimeout)
	switch {
	case err != nil:
		return nodeerr.Explain(hybrid.ErrNoAnswer, "the leader %s has not confirmed the change: %w", leader, err)
	case a.Class == 0:
		return nil
	case a.Class < 0 || a.Class > len(swapErrors):
		return nodeerr.Explain(hybrid.ErrNoAnswer, "the leader %s has rejected the change: %s", leader, a.Text)
	}
	return nodeerr.Explain(swapErrors[a.Class-1], "at the leader %s: %s", leader, a.Text)
}

// prepareSwap checks a change as Publish and Unpublish do, compares old with the limit in use, and completes q.
func (r *Registry) prepareSwap(q *swapRequest, old, next *spec.Spec) (err error) {
	name := q.Name
	if next == nil {
		err = r.checkUnpublish(name)
	} else {
		q.Next, err = r.checkPublish(next)
	}
	if err != nil {
		return err
	}
	if next != nil && next.Name != name {
		return fmt.Errorf("%w %q: it cannot replace %q; give both the same name", spec.ErrInvalidLimit, next.Name, name)
	}
	// The register may be ahead of the limits in use. Read it first, so that the sum is never of a later definition.
	encoded, _ := r.register.Get(name)
	r.syncRegister(name)
	current := r.inUse[name].Limit
	unchanged := current == nil
	if old != nil {
		unchanged = current != nil && current.WithDefaults().Equal(old.WithDefaults())
	}
	if !unchanged {
		return fmt.Errorf("%w: %q", nodeerr.ErrChanged, name)
	}
	sum := sha256.Sum256(encoded)
	q.Old = sum[:]
	return nil
}

// serveSwap makes a change for CompareAndPublish, and tells the members before it responds.
func (r *Registry) serveSwap(ctx context.Context, q swapRequest) (swapResponse, error) {
	if !r.parts.Joined() || r.inspector.Info().Leader != r.parts.Name {
		return swapResponse{}, errors.New("it is not the leader now")
	}
	err := r.change(func() error { return r.swap(audit.WithActor(ctx, q.Actor), q) })
	if err == nil {
		r.announce(ctx, q.Name, []string{q.Name})
	}
	class := slices.IndexFunc(swapErrors, func(class error) bool { return errors.Is(err, class) })
	if class < 0 {
		return swapResponse{}, err
	}
	return swapResponse{Class: class + 1, Text: errtext.Message(err)}, nil
}

func (r *Registry) swap(ctx context.Context, q swapRequest) error {
	encoded, _ := r.register.Get(q.Name)
	sum := sha256.Sum256(encoded)
	switch {
	case !bytes.Equal(sum[:], q.Old):
		return nodeerr.Explain(nodeerr.ErrChanged, "%q has a different definition", q.Name)
	case len(q.Next) == 0:
		return r.changeLimit(ctx, q.Name, nil)
	}
	next, err := decodeLimit(q.Name, q.Next)
	if err != nil || r.isPublished(*next) {
		return err
	}
	return r.changeLimit(ctx, q.Name, q.Next)
}
