package registry

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/core/internal/published"
	"github.com/jatah-io/jatah/core/internal/sources"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/internal/lib/logging"
	"github.com/jatah-io/jatah/internal/lib/replicated"
	"github.com/jatah-io/jatah/internal/nodeerr"
	"github.com/jatah-io/jatah/internal/spec"
)

// A change waits announceTimeout for the other members. A bulk change takes longer to send and apply, so it waits as
// long again for every namesPerTimeout names.
const (
	announceTimeout = time.Second
	namesPerTimeout = 5000
)

// Register returns what the cluster replicates and the state file saves.
func (r *Registry) Register() *replicated.Register { return r.register }

// Changes signals that the register must be saved.
func (r *Registry) Changes() chan struct{} { return r.changes }

// registerChanged puts the changes of other members into use, and schedules a save of the register.
func (r *Registry) registerChanged(names []string) {
	r.mu.Lock()
	if r.parts.Engine != nil { // otherwise the node is starting, and will call Reload
		r.syncRegister(names...)
	}
	r.mu.Unlock()
	chans.Signal(r.changes)
}

// Reload puts the whole register into use. Call it after a state file has changed the register.
func (r *Registry) Reload() {
	r.mu.Lock()
	defer r.mu.Unlock()
	names := slices.Concat(r.register.Names(), r.register.BulkNames(), r.parts.Overrides.Names())
	for name := range r.sources.All(sources.Published) { // the file may have removed some
		names = append(names, name)
	}
	for name := range r.sources.All(sources.Adopted) {
		names = append(names, adoptedPrefix+name)
	}
	r.syncRegister(names...)
}

// syncRegister puts changed names of the register into use. The caller holds r.mu.
func (r *Registry) syncRegister(entries ...string) {
	var limits, overrides []string
	for _, entry := range entries {
		switch name, adopted := strings.CutPrefix(entry, adoptedPrefix); {
		case published.IsOverride(entry):
			overrides = append(overrides, entry)
		case adopted:
			r.loadAdopted(name)
			limits = append(limits, name)
		default:
			r.loadPublished(name)
			limits = append(limits, name)
		}
	}
	r.syncOverrides(overrides) // first, so that a new limit begins with its overrides
	if len(limits) > 0 {
		r.apply(limits...)
	}
}

// loadPublished copies one published limit from the register to its source. The caller holds r.mu.
func (r *Registry) loadPublished(name string) {
	delete(r.unreadable, name)
	if encoded, ok := r.register.Get(name); !ok {
		r.sources.Put(sources.Published, name, nil)
	} else if l, err := decodeLimit(name, encoded); err != nil {
		r.unreadable[name] = err // the old definition stays in use
	} else {
		r.sources.Put(sources.Published, name, l)
	}
}

// decodeLimit reads and checks a definition from the register or from an offer.
func decodeLimit(name string, encoded []byte) (*spec.Spec, error) {
	limit, err := published.Decode(encoded)
	if err != nil {
		return nil, err
	}
	if err := limit.Validate(); err != nil {
		return nil, err
	}
	if limit.Name != name {
		return nil, fmt.Errorf("%w: it is the definition of %q", published.ErrUnreadable, limit.Name)
	}
	return &limit, nil
}

// changeRegister saves writes, and then puts them into use, so that a full disk leaves the limits as they were.
// The caller holds r.mu.
func (r *Registry) changeRegister(writes ...replicated.Write) error {
	change, err := r.register.Prepare(writes...)
	if errors.Is(err, replicated.ErrFull) {
		return nodeerr.Explain(nodeerr.ErrFull, "%s", errtext.Message(err))
	}
	if err != nil {
		return err
	}
	if r.parts.State == nil {
		r.register.Commit(change)
	} else if err := r.parts.State.Commit(change); err != nil {
		return err
	}
	r.syncRegister(namesOf(writes)...)
	return nil
}

func namesOf(writes []replicated.Write) []string {
	return convert.All(writes, func(w replicated.Write) string { return w.Name })
}

func timeoutFor(names []string) time.Duration {
	return announceTimeout * time.Duration(1+len(names)/namesPerTimeout)
}

// deliver announces a caller's change, and returns the error of Confirm. The time that the caller has waited for other
// members already counts toward the timeout, up to half of it, so that a silent member does not cost that time twice.
func (r *Registry) deliver(ctx context.Context, limit string, names []string, waited time.Duration) error {
	defer logging.Await(ctx, r.parts.Logger) // for the audit line; last, so that a blocked log delays only this caller
	if r.parts.Cluster == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeoutFor(names)-min(waited, announceTimeout/2))
	defer cancel()
	err := r.Confirm(ctx, names...)
	r.announce(ctx, limit, names)
	return err
}

// Confirm returns ErrUnconfirmed on an instance unless a server has this node's changes to some names of the
// register, which would otherwise end with the process. A stateful node is itself one of those that store them.
func (r *Registry) Confirm(ctx context.Context, names ...string) error {
	ctx, cancel := context.WithTimeout(ctx, timeoutFor(names))
	defer cancel()
	if r.parts.IsInstance && !r.parts.Cluster.Store(ctx, names...) {
		return nodeerr.ErrUnconfirmed
	}
	return nil
}

// removeEntry calls remove under r.mu to remove a name of the register on this node, and delivers that change.
//
// If an instance finds nothing to remove, the servers may still have the entry: they may have missed an earlier
// removal, or this node may have missed the entry. So it synchronizes with a server before it reports that.
func (r *Registry) removeEntry(ctx context.Context, limit, name string, remove func() error) error {
	err := r.change(remove)
	notFound := errors.Is(err, hybrid.ErrUnknownLimit) || errors.Is(err, nodeerr.ErrUnknownOverride)
	if notFound && r.parts.IsInstance {
		if r.Confirm(ctx, name) != nil || !r.parts.Cluster.CatchUp(ctx) {
			return nodeerr.ErrUnconfirmed
		}
		err = r.change(remove)
	}
	if err != nil {
		return err
	}
	return r.deliver(ctx, limit, []string{name}, 0)
}

// announce tells the other members of a change to some names of the register.
func (r *Registry) announce(ctx context.Context, limit string, names []string) {
	if r.parts.Cluster == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeoutFor(names))
	defer cancel()
	if err := r.parts.Cluster.Announce(ctx, names...); err != nil {
		r.parts.Logger.Info("a change has not reached all nodes yet", "limit", limit, "err", err)
	}
}

// expireEntries drops the expired entries of the register, until the node ends. An override ends on time although this
// runs only at intervals, because decisions compare Until themselves.
func (r *Registry) expireEntries() {
	for {
		next := time.Now().Truncate(replicated.ExpireInterval).Add(replicated.ExpireInterval)
		if !chans.Sleep(r.parts.Life.Done(), time.Until(next)) {
			return
		}
		r.Exclusively(func() { r.syncRegister(slices.Concat(r.register.Expire(), r.parts.Overrides.Ended(next))...) })
	}
}
