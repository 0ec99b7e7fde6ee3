package registry

import (
	"bytes"
	"errors"
	"log/slog"

	"github.com/jatah-io/jatah/core/internal/published"
	"github.com/jatah-io/jatah/core/internal/sources"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/spec"
)

// maxOffered bounds the names and definitions in an offer, in bytes. The cluster carries 16 MiB, with the framing.
const maxOffered = 15 << 20

var errOfferFull = errors.New("the limits of this node exceed 15 MiB; set large numbers of overrides at run time")

// offer is how a stateful node tells the instances its own limits.
type offer struct{ Limits []offeredLimit }

// offeredLimit is encoded by itself, so that an older version that cannot read one limit can still use the others.
type offeredLimit struct {
	Name       string
	Definition []byte // see published.Encode
}

// Offer tells the instances the own limits of this server.
func (r *Registry) Offer(limits []spec.Spec) {
	r.parts.Cluster.SetOffer(encodeOffer(limits, r.parts.Logger))
}

// encodeOffer encodes valid limits. It logs and omits those that do not fit, because a cluster of equal peers needs no
// offer, and must not be bound by its size.
func encodeOffer(limits []spec.Spec, logger *slog.Logger) []byte {
	var o offer
	free := maxOffered
	for _, l := range limits {
		definition, err := published.Encode(l)
		const framing = 16
		size := len(l.Name) + len(definition) + framing
		if size > free {
			err = errOfferFull
		}
		if err != nil {
			logger.Warn("instances cannot learn a limit", "limit", l.Name, "err", err)
			continue
		}
		free -= size
		o.Limits = append(o.Limits, offeredLimit{l.Name, definition})
	}
	return wire.Marshal(&o)
}

// decodeOffer returns the limits of an offer. One that this version cannot use keeps its definition from before.
func decodeOffer(encoded []byte, before []spec.Spec, logger *slog.Logger) (limits []spec.Spec) {
	var o offer
	if err := wire.Unmarshal(encoded, &o); err != nil {
		logger.Warn("this version cannot read the limits of the servers; update it", "err", err)
		return before
	}
	findOld := finderOf(before)
	for _, offered := range o.Limits {
		l, err := decodeLimit(offered.Name, offered.Definition)
		if err != nil {
			logger.Warn("this version cannot use a limit of the servers; update it", "limit", offered.Name, "err", err)
			l = findOld(offered.Name)
		}
		if l != nil {
			limits = append(limits, *l)
		}
	}
	return limits
}

// AwaitsLimits reports whether this is an instance that no server has answered yet. A name that it does not know
// may then be valid.
func (r *Registry) AwaitsLimits() bool { return r.parts.IsInstance && !r.learned.Load() }

// Learn puts the limits of the servers into use on an instance.
func (r *Registry) Learn() {
	leader := r.parts.Engine.Leader()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.parts.Leaving.Load() {
		return
	}
	if encoded := r.chooseOffer(leader); len(encoded) > 0 && !bytes.Equal(encoded, r.serverOffer) {
		r.serverOffer = encoded
		var before []spec.Spec
		for _, old := range r.sources.All(sources.Servers) {
			before = append(before, *old)
		}
		r.replace(sources.Servers, decodeOffer(encoded, before, r.parts.Logger))
		r.parts.Logger.Info("learned the limits of the servers", "limits", r.sources.Len(sources.Servers))
	}
	r.learned.Store(r.serverOffer != nil)
}

// chooseOffer returns the offer to follow, or nil to keep the limits. Servers differ while a change is rolled out.
// Following the leader makes all instances agree meanwhile, so any other server counts only for the first offer.
func (r *Registry) chooseOffer(leader string) (encoded []byte) {
	if leader != "" {
		encoded = r.parts.Cluster.Offer(leader)
	}
	if len(encoded) == 0 && r.AwaitsLimits() {
		return r.parts.Cluster.Offer("")
	}
	return encoded
}
