package registry

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/jatah-io/jatah/core/internal/published"
	"github.com/jatah-io/jatah/internal/lib/lazymap"
	"github.com/jatah-io/jatah/internal/lib/replicated"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/spec"
)

// These times begin when an instance finds that the servers have adopted another definition than its own.
const (
	// proposalTime is how long it proposes its own, which then applies as soon as it has the most votes. That is long
	// enough for all instances to redial. If the proposal stayed, an old worker would win whenever the others are cut off.
	proposalTime = 3 * time.Second
	// outvotedTimeout is when it warns, because two services may be using one name.
	outvotedTimeout = 30 * time.Second
)

// instanceOffer is what an instance tells its servers.
type instanceOffer struct {
	Limits    []offeredLimit // sorted by name; a Definition that is too large to be adopted is empty
	NamesHash uint64         // of the names in Limits; see answer
	Proposed  []string       // sorted names; see proposalTime
}

// decodeInstanceOffer treats a damaged offer as an empty one. The definitions are checked when they win an election.
func decodeInstanceOffer(encoded []byte) *instanceOffer {
	var o instanceOffer
	if wire.Unmarshal(encoded, &o) != nil {
		return &instanceOffer{}
	}
	return &o
}

// exchange is an instance's side of the exchange with its servers. Only one goroutine uses it.
type exchange struct {
	r        *Registry
	offer    instanceOffer
	encoded  map[*spec.Spec][]byte // the definitions in offer, so that each Define encodes only one
	counts   counts
	outvoted map[string]time.Duration // for how long each name has been
}

// followServers exchanges limits with the servers until the node ends.
func (r *Registry) followServers() {
	s := exchange{r: r}
	poll := time.NewTimer(pollInterval)
	defer poll.Stop()
	for {
		select {
		case <-r.ownChanged:
			s.offerLimits()
		case <-poll.C:
			poll.Reset(r.parts.Grid.Nearest(pollInterval))
			r.Learn()
			if r.parts.Engine.Leader() != "" { // a proposal must not run out while nobody can accept it
				s.advanceOutvoted()
			}
		case <-r.parts.Cluster.Updates():
		case <-r.parts.Life.Done():
			return
		}
		if !slices.Equal(s.proposals(), s.offer.Proposed) {
			s.sendOffer()
		}
		s.counts = s.counts.next(&s.offer, r.parts.Cluster.Answers(), time.Now())
		for name, l := range lazymap.All(&r.limiters) {
			l.SetSharers(s.counts[name].Sharers)
		}
	}
}

// offerLimits tells the servers the definitions of this node's program. It includes those that an operator has
// replaced, so that the servers already have them when the operator's definition is removed.
func (s *exchange) offerLimits() {
	own := s.r.programLimits()
	encoded, hash, free := map[*spec.Spec][]byte{}, xxhash.New(), maxAdoptedBytes
	s.offer.Limits = nil
	for _, name := range slices.Sorted(maps.Keys(own)) {
		l := own[name]
		definition, ok := s.encoded[l]
		if !ok {
			definition, _ = published.Encode(l.WithDefaults()) // it cannot fail for a valid limit
			delete(s.outvoted, name)                           // a new definition gets a new proposal
		}
		if len(definition) > min(free, replicated.MaxValue) {
			definition = nil
		} else {
			encoded[l] = definition
		}
		free -= len(definition)
		s.offer.Limits = append(s.offer.Limits, offeredLimit{name, definition})
		_, _ = hash.WriteString(name + " ")
	}
	s.encoded, s.offer.NamesHash = encoded, hash.Sum64()
	s.sendOffer()
}

func (s *exchange) sendOffer() {
	s.offer.Proposed = s.proposals()
	s.r.parts.Cluster.SetOffer(wire.Marshal(&s.offer))
}

func (s *exchange) proposals() (names []string) {
	for _, l := range s.offer.Limits {
		if s.r.isOutvoted(l) && s.outvoted[l.Name] <= proposalTime {
			names = append(names, l.Name)
		}
	}
	return names
}

// advanceOutvoted adds pollInterval to the time of each outvoted definition, and warns at outvotedTimeout.
func (s *exchange) advanceOutvoted() {
	r, outvoted := s.r, map[string]time.Duration{}
	for _, l := range s.offer.Limits {
		if r.isOutvoted(l) {
			outvoted[l.Name] = s.outvoted[l.Name] + pollInterval
		}
		if outvoted[l.Name] == outvotedTimeout && r.UsesDefault(l.Name) {
			theirs, _ := published.Decode(r.adopted(l.Name))
			r.parts.Logger.Warn("the servers enforce the definition of other instances for this limit; that is normal "+
				"during a deployment, but another service needs another name",
				"limit", l.Name, "theirs", spec.DescribeQuota(&theirs))
		}
	}
	s.outvoted = outvoted
}

// isOutvoted reports whether the servers have adopted another definition.
func (r *Registry) isOutvoted(l offeredLimit) bool {
	adopted := r.adopted(l.Name)
	return adopted != nil && !bytes.Equal(adopted, l.Definition)
}
