package clustertest

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/ring"
)

// inAlone runs f in virtual time, with a node that is alone.
func inAlone(t *testing.T, f func(node *jatah.Node)) {
	t.Helper()
	inAloneWith(t, jatah.Config{}, f)
}

// inAloneWith is inAlone with other settings.
func inAloneWith(t *testing.T, cfg jatah.Config, f func(node *jatah.Node)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		node := testnode.Start(t, cfg)
		f(node)
	})
}

// alone runs f in virtual time with a node without a network and one limit, and checks that no waiter and no queue is
// left.
func alone(t *testing.T, limit jatah.Limit, f func(t *testing.T, n *jatah.Node, l *jatah.Limiter)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := testnode.Start(t, jatah.Config{})
		l := testnode.Limit(t, n, limit)
		f(t, n, l)
		synctest.Wait()
		if q := internal(l).Handle().WaitedKeys(); q != 0 {
			t.Errorf("%d keys have a queue though nobody waits", q)
		}
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
}

// lone is a node alone with one limit.
func lone(t *testing.T, l jatah.Limit) (*jatah.Node, *jatah.Limiter) {
	t.Helper()
	n := testnode.Start(t, jatah.Config{})
	lim := testnode.Limit(t, n, l)
	return n, lim
}

func mustLimit(t *testing.T, node *jatah.Node, l jatah.Limit) *jatah.Limiter {
	t.Helper()
	if l.Name == "" {
		l.Name = "api"
	}
	return testnode.Limit(t, node, l)
}

// The implementations, for the features that only the front ends use.
var internalNode, internal = testnode.Internal, testnode.InternalLimiter

// limiterAt returns the Limiter for a name or an inline definition, or nil.
func limiterAt(n *jatah.Node, limit string) *jatah.Limiter {
	l, _ := internalNode(n).Resolve(limit)
	return (*jatah.Limiter)(l)
}

func plan(t *testing.T, l *jatah.Limiter, name string) *jatah.Limiter {
	t.Helper()
	p, err := l.Plan(name)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// with returns l under a per-request quota.
func with(t *testing.T, l *jatah.Limiter, quota jatah.Plan) *jatah.Limiter {
	t.Helper()
	l, err := l.With(quota)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// receiptOf describes a take for Settle.
func receiptOf(key string, cost int64, d jatah.Decision) node.Receipt {
	return node.Receipt{Key: key, Cost: cost, Decision: hybrid.Decision(d)}
}

// drain takes single tokens until the limit denies, and returns how many passed.
func drain(l *jatah.Limiter, key string) (passed int) {
	for l.Take(context.Background(), key, 1).OK {
		passed++
	}
	return passed
}

// ms makes test tables short.
func ms(n int) time.Duration { return time.Duration(n) * time.Millisecond }

func isFallback(s jatah.Source) bool { return s != jatah.SourceLocal && s != jatah.SourceOwner }

func peek(t *testing.T, l *jatah.Limiter, key string) jatah.State {
	t.Helper()
	state, err := l.Peek(t.Context(), key)
	if err != nil {
		t.Fatalf("Peek(%q): %v", key, err)
	}
	return state
}

func wantLeft(t *testing.T, l *jatah.Limiter, key string, want int64) {
	t.Helper()
	if s, err := l.Peek(t.Context(), key); err != nil || s.Remaining != want {
		t.Errorf("%s has %d left for %s, want %d; error %v", s.Limit, s.Remaining, key, want, err)
	}
}

func wantOK(t *testing.T, what string, d jatah.Decision) {
	t.Helper()
	if !d.OK || d.Err != nil {
		t.Errorf("%s: got %v, want allowed", what, d)
	}
}

func wantAllowed(t *testing.T, what string, d jatah.Decision, remaining int64) {
	t.Helper()
	expect.Has(t, what, d, expect.Values{"OK": true, "Err": nil, "Remaining": remaining})
}

func wantDenied(t *testing.T, what string, d jatah.Decision, remaining int64) {
	t.Helper()
	expect.Has(t, what, d, expect.Values{"OK": false, "Err": nil, "Remaining": remaining})
}

func setOverride(t *testing.T, n *jatah.Node, limit string, overrides ...jatah.Override) {
	t.Helper()
	if err := n.SetOverride(t.Context(), limit, overrides...); err != nil {
		t.Fatal(err)
	}
}

func setLimits(t *testing.T, n *jatah.Node, limits ...jatah.Limit) {
	t.Helper()
	if err := n.SetLimits(limits...); err != nil {
		t.Fatal(err)
	}
}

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

// slowSync is a SyncInterval that makes idle time cheap, for tests that wait for a long timer.
const slowSync = 500 * time.Millisecond
