package registry

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/jatah-io/jatah/internal/lazymap"
	"github.com/jatah-io/jatah/internal/node/published"
	"github.com/jatah-io/jatah/internal/node/registry/sources"
	"github.com/jatah-io/jatah/internal/register"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/wire"
)

// outvotedTimeout is how long an instance differs from the adopted definition before it warns.
const outvotedTimeout = 30 * time.Second

// instanceOffer is what a stateless node tells its servers.
type instanceOffer struct {
	Limits      []offeredLimit // sorted by name; a Definition that is too large to be adopted is empty
	NamesHash   uint64         // of the names in Limits; see answer
	SharedByAll []string       // see Registry.pollSharedByAll
}

// decodeInstanceOffer treats a damaged offer as an empty one. The definitions are checked when they win an election.
func decodeInstanceOffer(encoded []byte) *instanceOffer {
	var o instanceOffer
	if wire.Unmarshal(encoded, &o) != nil {
		return &instanceOffer{}
	}
	return &o
}

// stateless is a stateless node's side of the exchange with its servers. Only one goroutine uses it.
type stateless struct {
	r        *Registry
	offer    instanceOffer
	encoded  map[*spec.Spec][]byte // the definitions in offer, so that each Define encodes only one
	use      recentUse
	counts   counts
	outvoted map[string]time.Duration // for how long each name has been
}

// followServers exchanges limits with the servers until the node ends.
func (r *Registry) followServers() {
	s := stateless{r: r, use: recentUse{}}
	poll := time.NewTimer(pollInterval)
	defer poll.Stop()
	for {
		select {
		case <-r.ownChanged:
			s.offerLimits()
		case <-poll.C:
			poll.Reset(r.core.Grid.Nearest(pollInterval))
			r.Learn()
			s.warnOutvoted()
			if names := r.pollSharedByAll(s.use, time.Now()); !slices.Equal(names, s.offer.SharedByAll) {
				s.offer.SharedByAll = names
				r.core.Cluster.SetOffer(wire.Marshal(&s.offer))
			}
		case <-r.core.Cluster.Updates():
		case <-r.done:
			return
		}
		s.counts = s.counts.next(&s.offer, r.core.Cluster.Answers(), time.Now())
		for name, l := range lazymap.All(&r.limiters) {
			l.SetSharers(s.counts[name].Sharers)
		}
	}
}

// offerLimits tells the servers the definitions of this node's program. It includes those that an operator has
// replaced, so that the servers already have them when the operator's definition is removed.
func (s *stateless) offerLimits() {
	own := maps.Collect(s.r.sources.All(sources.Default))
	maps.Insert(own, s.r.sources.All(sources.Own))
	encoded, hash, free := map[*spec.Spec][]byte{}, xxhash.New(), maxAdoptedBytes
	s.offer.Limits = nil
	for _, name := range slices.Sorted(maps.Keys(own)) {
		l := own[name]
		definition, ok := s.encoded[l]
		if !ok {
			definition, _ = published.Encode(l.WithDefaults()) // it cannot fail for a valid limit
		}
		if len(definition) > min(free, register.MaxValue) {
			definition = nil
		} else {
			encoded[l] = definition
		}
		free -= len(definition)
		s.offer.Limits = append(s.offer.Limits, offeredLimit{name, definition})
		_, _ = hash.WriteString(name + " ")
	}
	s.encoded, s.offer.NamesHash = encoded, hash.Sum64()
	s.r.core.Cluster.SetOffer(wire.Marshal(&s.offer))
}

// warnOutvoted warns once of each definition that has lost the election for outvotedTimeout, because two services may
// be using one name. It is called every pollInterval.
func (s *stateless) warnOutvoted() {
	r, outvoted := s.r, map[string]time.Duration{}
	for _, l := range s.offer.Limits {
		adopted := r.adopted(l.Name)
		operatorDecides := r.sources.Get(sources.Servers, l.Name) != nil || r.sources.Get(sources.Published, l.Name) != nil
		if adopted == nil || bytes.Equal(adopted, l.Definition) || operatorDecides {
			continue
		}
		outvoted[l.Name] = s.outvoted[l.Name] + pollInterval
		if outvoted[l.Name] == outvotedTimeout {
			theirs, _ := published.Decode(adopted)
			r.core.Logger.Warn("the servers enforce the definition of other instances for this limit; that is normal "+
				"during a deployment and for a minute afterwards, but another service needs another name",
				"limit", l.Name, "theirs", spec.DescribeQuota(&theirs))
		}
	}
	s.outvoted = outvoted
}
