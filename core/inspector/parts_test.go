package inspector

import (
	"log/slog"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/core/parts"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/hybrid/takeall"
	"github.com/jatah-io/jatah/internal/spec"
)

// standalone returns the core of a ready node named n1, with a running engine and no cluster. These tests
// cannot start a whole node, because that would be an import cycle.
func standalone(t *testing.T) *parts.Parts {
	p := &parts.Parts{Name: "n1", Logger: slog.New(slog.DiscardHandler), Started: time.Now(),
		WaitEnded: make(chan struct{}), Life: t.Context()}
	close(p.WaitEnded) // as for any standalone node
	p.Topics = fanout.New("n1", p.Leaving.Load)
	p.Engine = hybrid.New(hybrid.Config{Node: "n1", Chain: takeall.Chain})
	p.Engine.Run()
	t.Cleanup(p.Engine.Close)
	return p
}

// define adds a limit of 5 an hour.
func define(t *testing.T, p *parts.Parts, name string) *hybrid.Limiter {
	t.Helper()
	l, err := p.Engine.Limits.Define(spec.Spec{Name: name, Rate: bucket.Per(5, time.Hour), Burst: 5})
	if err != nil {
		t.Fatal(err)
	}
	return l
}
