package registry

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/core/internal/sources"
	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/lib/replicated"
	"github.com/jatah-io/jatah/internal/spec"
)

const (
	// adoptedPrefix marks the adopted definitions in the register. No name of a limit contains it.
	adoptedPrefix = "="

	// An entry expires adoptedTTL after its last renewal, so that an operator can block a key between two runs of a daily
	// job. The leader renews it every renewInterval while an instance defines it.
	adoptedTTL    = 48 * time.Hour
	renewInterval = time.Hour

	// These bounds leave most of the register to published limits.
	maxAdopted      = 1000
	maxAdoptedBytes = 1 << 20
)

var (
	errAdoptedFull = errors.New("adopted limits may take 1,000 names, 1 MiB and a quarter of max_memory; " +
		"define them on the servers, or use fewer")
	errNotOffered = errors.New("the definition exceeds 64 KiB, or those of its instance exceed 1 MiB; " +
		"define it on the servers, or set its overrides at run time")
)

// adopted returns the encoded definition that the servers have adopted for a name, or nil.
func (r *Registry) adopted(name string) []byte {
	encoded, _ := r.register.Get(adoptedPrefix + name)
	return encoded
}

// loadAdopted copies one adopted definition from the register to its source. The caller holds r.mu.
//
// An instance keeps its own definition instead, because its code may depend on the plans and the parent of that.
func (r *Registry) loadAdopted(name string) {
	if !r.parts.IsInstance {
		l, _ := decodeLimit(name, r.adopted(name)) // an unreadable one counts as none
		r.sources.Put(sources.Adopted, name, l)
	}
}

// adopt writes the winners of the election to the register, and tells the other members.
//
// A winner that is unreadable or does not fit removes its predecessor. Owners then follow each request, which is better
// than enforcing a definition that the instances no longer have.
func (r *Registry) adopt(e *election, instances []instance) {
	winners := e.decide(instances, r.adopted, time.Now())
	//jatah:mutant servers-adopt-limits
	if len(winners) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.parts.Leaving.Load() {
		return
	}
	var entries []string
	warned, madeRoom := false, false // there may be thousands
	var used size
	for name, l := range r.sources.All(sources.Adopted) {
		used.add(1, l, r.adopted(name))
	}
	for _, winner := range winners {
		entry, before := adoptedPrefix+winner.Name, r.adopted(winner.Name)
		if old := r.sources.Get(sources.Adopted, winner.Name); old != nil {
			used.add(-1, old, before)
		}
		l, err := r.writeAdopted(winner, used)
		if errors.Is(err, errAdoptedFull) && !madeRoom {
			entries, madeRoom = append(entries, r.dropAbandoned(e, instances, &used)...), true
			l, err = r.writeAdopted(winner, used)
		}
		if err == nil {
			used.add(1, l, winner.Definition)
			entries = append(entries, entry)
			if !bytes.Equal(before, winner.Definition) {
				r.parts.Logger.Info("adopted a limit of the instances", "limit", l.Name, "quota", spec.DescribeQuota(l))
			}
			continue
		}
		if before != nil && r.writeBehind(replicated.Write{Name: entry, Remove: true}) == nil {
			entries = append(entries, entry)
		}
		if !warned && !r.covered(sources.Adopted, winner.Name) {
			warned = true
			r.parts.Logger.Warn("the servers cannot adopt some limits of the instances", "example", winner.Name, "err", err)
		}
	}
	if len(entries) > 0 {
		r.syncRegister(entries...)
		entries = r.withAdoptedParents(entries)
		go r.announce(context.Background(), winners[0].Name, entries) // a slow member must not delay the next election
	}
}

// dropAbandoned removes the adopted definitions that no instance has any longer, and returns their entries. They would
// otherwise hold their place for adoptedTTL, and a gateway whose routes come and go would soon have none left.
func (r *Registry) dropAbandoned(e *election, instances []instance, used *size) (entries []string) {
	offered := countVotes(instances)
	for name, l := range r.sources.All(sources.Adopted) {
		entry, encoded := adoptedPrefix+name, r.adopted(name)
		if offered[name] == nil && r.writeBehind(replicated.Write{Name: entry, Remove: true}) == nil {
			used.add(-1, l, encoded)
			delete(e.results, name) // the name may come back
			entries = append(entries, entry)
		}
	}
	return entries
}

// withAdoptedParents adds the parents of adopted limits to their entries. An announcement may overtake the one before,
// and a server that got a child first would warn that its parent is missing.
func (r *Registry) withAdoptedParents(entries []string) []string {
	for i := 0; i < len(entries); i++ {
		l := r.sources.Get(sources.Adopted, strings.TrimPrefix(entries[i], adoptedPrefix))
		if l != nil && r.adopted(l.Parent) != nil && !slices.Contains(entries, adoptedPrefix+l.Parent) {
			entries = append(entries, adoptedPrefix+l.Parent)
		}
	}
	return entries
}

// writeAdopted writes one winner if it fits beside the others.
func (r *Registry) writeAdopted(winner offeredLimit, others size) (*spec.Spec, error) {
	if len(winner.Definition) == 0 {
		return nil, errNotOffered
	}
	l, err := decodeLimit(winner.Name, winner.Definition)
	if err != nil {
		return l, err
	}
	all := others
	all.add(1, l, winner.Definition)
	exceedsMemory := r.maxMemory > 0 && all.memory > r.parts.Engine.Budget().ForPublished()
	if all.names > maxAdopted || all.bytes > maxAdoptedBytes || exceedsMemory {
		return l, errAdoptedFull
	}
	until := time.Now().Add(adoptedTTL)
	return l, r.writeBehind(replicated.Write{Name: adoptedPrefix + l.Name, Value: winner.Definition, Until: until})
}

// writeBehind changes the register at once and saves it later, as for the write of another node. Unlike an operator's
// change, a deployment cannot be rejected because the disk is full. Restore does not call registerChanged, so the
// caller may hold r.mu, and puts the change into use itself.
func (r *Registry) writeBehind(w replicated.Write) error {
	change, err := r.register.Prepare(w)
	if err != nil {
		return err
	}
	defer chans.Signal(r.changes)
	return r.register.Restore(change.Encode())
}

// size is what some adopted definitions take.
type size struct {
	names, bytes int
	memory       int64
}

// add counts a definition n times.
func (s *size) add(n int, l *spec.Spec, encoded []byte) {
	s.names += n
	s.bytes += n * len(encoded)
	s.memory += int64(n) * memoryOf(l)
}
