package httpapi

import (
	"context"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/core"
)

// Decided describes a decided call, for a trace or an audit. It is valid only until [Config.Decided] returns.
type Decided struct {
	Call  string // take, take-all, batch, acquire, refund or charge
	Began time.Time
	Takes []DecidedTake // without the bad takes of a batch
}

// DecidedTake is one of the decisions of a call.
type DecidedTake struct {
	Limit    string
	Key      string // valid until Config.Decided returns
	Cost     int64  // in tokens, or 1 for a permit
	Decision jatah.Decision
}

// reportTake reports a call about one key to Config.Decided.
func (h *Handler) reportTake(
	ctx context.Context, call string, began time.Time, l *core.Limiter, t *take, d *core.Decision,
) {
	if h.cfg.Decided != nil {
		take := DecidedTake{l.LimitFor(t.key).Name, t.key, t.cost, jatah.Decision(*d)}
		h.cfg.Decided(ctx, &Decided{Call: call, Began: began, Takes: []DecidedTake{take}})
	}
}

// now reads the clock only if Config.Decided is set, so that untraced requests do not pay for it.
func (h *Handler) now() (t time.Time) {
	if h.cfg.Decided != nil {
		t = time.Now()
	}
	return t
}

// reportItems reports a batch or take-all to Config.Decided. ds are the decisions of the valid items.
func (h *Handler) reportItems(ctx context.Context, call string, began time.Time, items []item, ds []core.Decision) {
	if h.cfg.Decided == nil {
		return
	}
	takes := make([]DecidedTake, 0, len(ds))
	for i := range items {
		if it := &items[i]; it.bad == nil && len(takes) < len(ds) {
			takes = append(takes, DecidedTake{it.text.Name, it.key, it.cost, jatah.Decision(ds[len(takes)])})
		}
	}
	h.cfg.Decided(ctx, &Decided{Call: call, Began: began, Takes: takes})
}
