package node

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah/cluster"
)

// restartDelay lets other nodes notice that this one is gone, and lets its address become free.
const restartDelay = 200 * time.Millisecond

// Rejoin calls run, and again whenever that fails because its node has met an older cluster with another hash seed. run
// must close its node before it fails, and add seeds, which are members of those clusters, to Config.Join.
//
// That can happen after a rotation of the secret. A node that restarts and reaches no member, such as the only seed,
// derives a hash seed from the new secret, and learns of the old one only when the members find it.
func Rejoin(ctx context.Context, logger *slog.Logger, run func(seeds []string) error) error {
	var seeds []string
	for {
		err := run(seeds)
		older, metOlder := errors.AsType[*cluster.HashSeedError](err)
		if !metOlder || ctx.Err() != nil {
			return err
		}
		logger.Warn("restarting to join the older cluster", "member", older.Node, "address", older.Addr)
		if !slices.Contains(seeds, older.Addr) {
			seeds = append(seeds, older.Addr)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(restartDelay):
		}
	}
}

// reusableTransport is Config.Transport during one attempt of Start. It defers Shutdown, because sockets can be opened
// again for the next attempt, but the caller's transport cannot.
type reusableTransport struct {
	memberlist.Transport

	mu       sync.Mutex
	released bool // there is no further attempt
	closed   bool // Shutdown was called
}

func (t *reusableTransport) Shutdown() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
	if !t.released {
		return nil
	}
	return t.Transport.Shutdown()
}

// release leaves the transport to the node for good, and carries out a deferred Shutdown.
func (t *reusableTransport) release() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.released = true
	if t.closed {
		_ = t.Transport.Shutdown() // the node has failed, and reports why
	}
}

// forConfig returns t with the optional methods of the transport that it wraps.
func (t *reusableTransport) forConfig() memberlist.Transport {
	if aware, ok := t.Transport.(memberlist.NodeAwareTransport); ok {
		return reusableAwareTransport{aware, t}
	}
	return t
}

type reusableAwareTransport struct {
	memberlist.NodeAwareTransport
	reusable *reusableTransport
}

func (t reusableAwareTransport) Shutdown() error { return t.reusable.Shutdown() }
