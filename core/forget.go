package core

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/core/audit"
	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/nodeerr"
)

const (
	forgetTopic   = "jatah.forget"
	forgetTimeout = time.Second // for the response of one server
)

// forgetRequest asks a server to call Forget for an instance.
type forgetRequest struct{ Name, Actor string }

// forgetResponse says why the server has not forgotten the member. It is zero after a success.
type forgetResponse struct{ Alive, Unknown bool }

func errAlive(name string) error { return fmt.Errorf("%w: %q; stop it first", nodeerr.ErrAlive, name) }

func errUnknownNode(name string) error { return fmt.Errorf("%w: %q", nodeerr.ErrUnknownNode, name) }

// Forget tells all nodes that a failed member is dead.
func (n *Node) Forget(ctx context.Context, name string) error {
	switch {
	case name == n.cfg.Node:
		return fmt.Errorf("%w: %q is this node", nodeerr.ErrAlive, name)
	case n.parts.Cluster == nil:
		return fmt.Errorf("%w; this node is standalone", errUnknownNode(name))
	case n.cfg.isInstance():
		return n.forgetAtServer(ctx, name)
	}
	v := n.parts.Cluster.View()
	if _, alive := v.Member(name); alive {
		return errAlive(name)
	}
	if !slices.ContainsFunc(v.Lost, func(l cluster.Lost) bool { return l.Name == name }) {
		return errUnknownNode(name)
	}
	if err := n.parts.Cluster.Forget(name); err != nil {
		return err
	}
	n.inspector.NoteChange(ctx, audit.Change{Action: audit.MemberForgotten, Text: fmt.Sprintf("member %q", name)})
	return nil
}

// forgetAtServer passes Forget to the first server that responds, because only gossip knows the failed members. It does
// not ask for the leader: a cluster that needs Forget has none.
func (n *Node) forgetAtServer(ctx context.Context, name string) error {
	request := wire.Marshal(&forgetRequest{Name: name, Actor: audit.Actor(ctx, n.parts.Name)})
	for _, m := range n.parts.Cluster.View().Members {
		if m.IsInstance {
			continue
		}
		response, err := fanout.Ask[forgetResponse](ctx, n.parts.Topics, m.Name, forgetTopic, request, forgetTimeout)
		switch {
		case err != nil:
			continue
		case response.Alive:
			return errAlive(name)
		case response.Unknown:
			return errUnknownNode(name)
		}
		return nil
	}
	return nodeerr.Explain(hybrid.ErrNoAnswer, "no server has confirmed that %q is forgotten; try again", name)
}

func (n *Node) serveForget(ctx context.Context, request forgetRequest) (forgetResponse, error) {
	err := n.Forget(audit.WithActor(ctx, request.Actor), request.Name)
	response := forgetResponse{Alive: errors.Is(err, nodeerr.ErrAlive), Unknown: errors.Is(err, nodeerr.ErrUnknownNode)}
	if response == (forgetResponse{}) {
		return response, err
	}
	return response, nil
}
