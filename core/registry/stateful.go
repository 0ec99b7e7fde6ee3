package registry

import (
	"cmp"
	"time"
	"unique"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/internal/lib/wire"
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

// decodedOffers saves decoding an offer for each instance and at each poll.
type decodedOffers map[unique.Handle[string]]*instanceOffer

// followInstances counts the instances and adopts their definitions, until the node ends. It reacts to an offer at
// once, because a short job could otherwise spend all of its predecessor's limit.
func (r *Registry) followInstances() {
	offers, e := decodedOffers{}, newElection()
	poll := time.NewTimer(pollInterval)
	defer poll.Stop()
	for {
		ticked := false
		select {
		case <-poll.C:
			poll.Reset(r.parts.Grid.Nearest(pollInterval))
			ticked = true
		case <-r.parts.Cluster.Updates():
		case <-r.parts.Life.Done():
			return
		}
		instances := offers.decode(r.parts.Cluster.Instances())
		// Only the leader elects. Servers may see different instances, so they would disagree if each chose.
		if r.parts.Engine.Leader() == r.parts.Name && r.parts.CanDecide() == nil {
			r.adopt(e, instances)
		} else {
			e = newElection()
		}
		if ticked || len(instances) < manyInstances {
			for process, a := range countSharers(instances) {
				r.parts.Cluster.SetAnswer(process, wire.Marshal(&a))
			}
		}
	}
}

// decode decodes the offers that are new, and drops those that no instance makes any longer.
func (d *decodedOffers) decode(instances []cluster.Instance) (all []instance) {
	next := decodedOffers{}
	for _, in := range instances {
		offer := cmp.Or(next[in.Offer], (*d)[in.Offer])
		if offer == nil {
			offer = decodeInstanceOffer([]byte(in.Offer.Value()))
		}
		next[in.Offer] = offer
		all = append(all, instance{in.Process, offer, in.Connected, in.Left})
	}
	*d = next
	return all
}
