package parts

import (
	"errors"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/nodeerr"
)

// outageAfter is how long a node must be without a lease before it assumes an outage, and stops waiting for its keys or
// for backups. A shorter lapse is normal, for example while the members elect a leader.
const outageAfter = 3 * time.Second

// leasePoll is how often a node that waits beyond its timeout checks that it still has a lease.
const leasePoll = 100 * time.Millisecond

// Joined reports whether the node has joined its cluster and got its keys. It stays true.
func (p *Parts) Joined() bool { return chans.Closed(p.Engine.Ready()) }

// CutOff reports whether the node has been without a lease for longer than an election takes.
func (p *Parts) CutOff() bool { return p.Cluster != nil && !p.Engine.HadLease(outageAfter) }

// Restored returns a channel that is closed when the state files that the node starts with are in use.
func (p *Parts) Restored() <-chan struct{} {
	if p.State == nil {
		return p.Engine.Ready()
	}
	return p.State.Ready()
}

// AwaitJoin waits until the node has joined its cluster and loaded its keys, and reports whether that has happened. It
// gives up when done is closed, or when timeout fires. A nil timeout never fires.
//
// The timeout does not apply while the node has a lease. The cluster is healthy then, and the fallback would admit
// again what the keys that are still loading have spent.
func (p *Parts) AwaitJoin(done <-chan struct{}, timeout <-chan time.Time) (joined bool) {
	for _, signal := range []<-chan struct{}{p.Engine.Ready(), p.Restored()} {
		for !chans.Closed(signal) {
			select {
			case <-signal:
			case <-done:
				return false
			case <-timeout:
				if !p.Engine.HadLease(outageAfter) {
					return false
				}
				timeout = time.After(leasePoll)
			}
		}
	}
	return true
}

// AwaitReady closes n.WaitEnded when the node has joined its cluster and the backups are complete. If the node has not
// joined when joinTimeout fires, it becomes ready without a cluster. AwaitReady also returns when the node ends.
func (p *Parts) AwaitReady(joinTimeout <-chan time.Time) {
	if p.AwaitJoin(p.Life.Done(), joinTimeout) && p.isStatefulMember() {
		p.awaitBackups()
	}
	if p.Err() == nil {
		close(p.WaitEnded)
	}
}

// Ready returns nil if the node runs, and no longer waits for its cluster or for backups. Otherwise the error wraps
// nodeerr.ErrNotReady, and says why not.
func (p *Parts) Ready() error {
	if err := p.whyStopped(); err != nil || chans.Closed(p.WaitEnded) {
		return err
	}
	if err := p.CanDecide(); err != nil || !p.isStatefulMember() {
		return err
	}
	return p.whyNotReplicated()
}

// CanDecide returns nil if the node runs, has joined its cluster, and has loaded its keys. Otherwise the error wraps
// nodeerr.ErrNotReady, and says why not.
func (p *Parts) CanDecide() error {
	switch err := p.whyStopped(); {
	case err != nil:
		return err
	case !p.Joined():
		return p.whyNotJoined()
	case !chans.Closed(p.Restored()):
		return nodeerr.Explain(nodeerr.ErrNotReady, "reading the state files of former nodes")
	}
	return nil
}

// WhyApart returns why this stateful node is outside its cluster: it has not joined yet, or another process holds its
// name. It returns nil otherwise, and for any other kind of node.
func (p *Parts) WhyApart() error {
	switch {
	case !p.isStatefulMember():
		return nil
	case !p.Joined():
		return p.whyNotJoined()
	}
	return p.Cluster.View().NameErr
}

// isStatefulMember reports whether the node is a peer or a server. Only those own keys that have backups.
func (p *Parts) isStatefulMember() bool { return p.Cluster != nil && !p.IsInstance }

// whyStopped returns an error if the node has ended, or has begun to close.
func (p *Parts) whyStopped() error {
	switch cause := p.Err(); {
	case cause != nil && !errors.Is(cause, hybrid.ErrClosed):
		return nodeerr.Explain(nodeerr.ErrNotReady, "%w", cause)
	case p.Leaving.Load():
		return nodeerr.Explain(nodeerr.ErrNotReady, "leaving the cluster")
	}
	return nil
}

// whyNotJoined says what a new member is waiting for.
func (p *Parts) whyNotJoined() error {
	v := p.Cluster.View()
	stateful := len(v.StatefulNames())
	switch {
	case v.NameErr != nil:
		return nodeerr.Explain(nodeerr.ErrNotReady, "%w", v.NameErr)
	case v.LinkErr != nil:
		return nodeerr.Explain(nodeerr.ErrNotReady, "%w", v.LinkErr)
	case p.IsInstance:
		return nodeerr.Explain(nodeerr.ErrNotReady, "waiting for the servers to admit this node")
	case p.Expect >= 2*stateful:
		return nodeerr.Explain(nodeerr.ErrNotReady,
			"%d of the %d peers or servers of Config.Expect (cluster.expect) have joined; start more than half. "+
				"If they run, check that DNS also lists pods that are not ready (publishNotReadyAddresses)",
			stateful, p.Expect)
	case !v.SeedQuorum:
		return nodeerr.Explain(nodeerr.ErrNotReady,
			"most seeds do not answer yet; start the other nodes, or correct Config.Join "+
				"(cluster.join). Without an answer this node starts its own cluster after Config.Grace")
	}
	return nodeerr.Explain(nodeerr.ErrNotReady, "waiting for the leader to admit this node")
}
