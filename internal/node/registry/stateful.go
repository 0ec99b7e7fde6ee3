package registry

import (
	"time"
	"unique"

	"github.com/jatah-io/jatah/internal/wire"
)

// manyInstances is the size from which a fleet gets its counts only once per pollInterval. Each join changes the counts
// of all instances, so a thousand that connect together would otherwise cause half a million messages.
const manyInstances = 100

// instance is cluster.Instance with its offer decoded. Instances with equal offers have the same pointer.
type instance struct {
	process         uint64
	offer           *instanceOffer
	connected, left bool
}

// stateful is a stateful node's side of the exchange with its instances. Only one goroutine uses it.
type stateful struct {
	r        *Registry
	offers   map[unique.Handle[string]]*instanceOffer // of the last call of instances
	use      recentUse
	election *election // nil unless this node is the leader
}

// followInstances counts the instances and adopts their definitions, until the node ends. It reacts to an offer at
// once, because a short job could otherwise spend all of its predecessor's limit.
func (r *Registry) followInstances() {
	s := stateful{r: r, use: recentUse{}}
	poll := time.NewTimer(pollInterval)
	defer poll.Stop()
	for {
		ticked := false
		select {
		case <-poll.C:
			poll.Reset(r.core.Grid.Nearest(pollInterval))
			ticked = true
		case <-r.core.Cluster.Updates():
		case <-r.done:
			return
		}
		instances, now := s.instances(), time.Now()
		s.elect(instances, now)
		if ticked || len(instances) < manyInstances {
			for process, a := range countSharers(instances, r.pollSharedByAll(s.use, now)) {
				r.core.Cluster.SetAnswer(process, wire.Marshal(&a))
			}
		}
	}
}

// instances lists the instances, and decodes the offers that are new.
func (s *stateful) instances() (all []instance) {
	offers := map[unique.Handle[string]]*instanceOffer{}
	for _, in := range s.r.core.Cluster.Instances() {
		if offers[in.Offer] == nil {
			offers[in.Offer] = s.offers[in.Offer]
		}
		if offers[in.Offer] == nil {
			offers[in.Offer] = decodeInstanceOffer([]byte(in.Offer.Value()))
		}
		all = append(all, instance{in.Process, offers[in.Offer], in.Connected, in.Left})
	}
	s.offers = offers
	return all
}

// elect runs the election on the leader. Servers may see different instances, so they would disagree if each chose.
func (s *stateful) elect(instances []instance, now time.Time) {
	if n := s.r.core; n.Engine.Leader() != n.Name || n.CanDecide() != nil {
		s.election = nil
		return
	}
	if s.election == nil {
		s.election = newElection(now)
	}
	s.r.adopt(s.election.decide(instances, s.r.adopted, now))
}
