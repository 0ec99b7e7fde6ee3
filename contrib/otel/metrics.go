package jatahotel

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
)

// scope names this package to providers.
const scope = "github.com/jatah-io/jatah/contrib/otel"

// Metrics registers instruments that read the node's counters whenever the provider collects. A nil provider means the
// global one. Call Unregister when you close the node. Use one provider for each node, because only the provider's
// resource tells nodes apart.
func Metrics(node *jatah.Node, provider metric.MeterProvider) (metric.Registration, error) {
	if provider == nil {
		provider = otel.GetMeterProvider()
	}
	i := &instruments{meter: provider.Meter(scope)}
	observe := []observer{i.ofLimits(), i.ofAsks(), i.ofMemory(), i.ofCluster(), i.ofNetwork(), i.ofMembers()}
	if i.err != nil {
		return nil, i.err
	}
	return i.meter.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		s := node.Inspect().Stats()
		info := node.Inspect().Info()
		for _, f := range observe {
			f(o, &s, &info)
		}
		return nil
	}, i.all...)
}

// observer reports the values of a group of instruments.
type observer func(o metric.Observer, s *inspect.Stats, i *inspect.Info)

type instruments struct {
	meter metric.Meter
	all   []metric.Observable
	err   error
}

// add records a new instrument, and the error of its creation.
func (i *instruments) add(instrument metric.Observable, err error) {
	i.all = append(i.all, instrument)
	i.err = errors.Join(i.err, err)
}

func (i *instruments) counter(name, unit, help string) metric.Int64ObservableCounter {
	c, err := i.meter.Int64ObservableCounter(name, metric.WithUnit(unit), metric.WithDescription(help))
	i.add(c, err)
	return c
}

func (i *instruments) seconds(name, help string) metric.Float64ObservableCounter {
	c, err := i.meter.Float64ObservableCounter(name, metric.WithUnit("s"), metric.WithDescription(help))
	i.add(c, err)
	return c
}

// sum makes an instrument whose value goes up and down, and can be added over nodes.
func (i *instruments) sum(name, unit, help string) metric.Int64ObservableUpDownCounter {
	c, err := i.meter.Int64ObservableUpDownCounter(name, metric.WithUnit(unit), metric.WithDescription(help))
	i.add(c, err)
	return c
}

// gauge makes an instrument whose value cannot be added over nodes.
func (i *instruments) gauge(name, unit, help string) metric.Float64ObservableGauge {
	c, err := i.meter.Float64ObservableGauge(name, metric.WithUnit(unit), metric.WithDescription(help))
	i.add(c, err)
	return c
}

// with makes attributes from pairs of name and value. It adds the prefix to each name.
func with(pairs ...string) metric.MeasurementOption {
	var all []attribute.KeyValue
	for n := 0; n+1 < len(pairs); n += 2 {
		all = append(all, attribute.String("jatah."+pairs[n], pairs[n+1]))
	}
	return metric.WithAttributes(all...)
}

// count observes a whole number. pairs are the attributes, as for with.
func count(o metric.Observer, c metric.Int64Observable, n uint64, pairs ...string) {
	o.ObserveInt64(c, int64(n), with(pairs...))
}

func (i *instruments) ofLimits() observer {
	decisions := i.counter("jatah.decisions", "{decision}", "Decisions, by result and source.")
	waited := i.counter("jatah.decisions.waited", "{decision}", "Decisions that waited for another node.")
	near := i.counter("jatah.decisions.near_limit", "{decision}",
		"Decisions that admitted and left less than 20 % of the burst.")
	dryRun := i.counter("jatah.decisions.dry_run_denied", "{decision}",
		"Requests that passed only because the limit is in dry run.")
	keys := i.sum("jatah.limit.keys", "{key}", "Keys whose records the node owns.")
	permits := i.sum("jatah.limit.permits", "{permit}", "Permits from the node that are held now.")

	return func(o metric.Observer, s *inspect.Stats, _ *inspect.Info) {
		for _, l := range s.Limits {
			for _, d := range decisionsOf(&l) {
				count(o, decisions, d.Count, "limit", l.Name, "result", result(d.Allowed), "source", d.Source.String())
			}
			count(o, waited, l.Waited, "limit", l.Name)
			count(o, near, l.NearLimit, "limit", l.Name)
			count(o, dryRun, l.DryRun, "limit", l.Name)
			count(o, keys, uint64(l.Keys), "limit", l.Name)
			count(o, permits, uint64(l.Permits), "limit", l.Name)
		}
	}
}

func (i *instruments) ofAsks() observer {
	asks := i.counter("jatah.forwards", "{request}", "Requests that waited for the owner of a key.")
	resent := i.counter("jatah.forwards.resent", "{request}", "Retries of requests that no owner could decide.")
	failures := i.counter("jatah.forward.failures", "{request}", "Requests that their owner did not answer.")
	answers := i.counter("jatah.forward.answers", "{request}", "Requests that their owner answered.")
	waiting := i.seconds("jatah.forward.duration",
		"Total time that requests waited for an owner's answer: divide by jatah.forward.answers.")

	return func(o metric.Observer, s *inspect.Stats, _ *inspect.Info) {
		count(o, asks, s.Forward.Sent)
		count(o, resent, s.Forward.Resent)
		count(o, failures, s.Forward.TimedOut, "reason", "timeout")
		count(o, failures, s.Forward.Unresponsive, "reason", "unresponsive")
		count(o, failures, s.Forward.Canceled, "reason", "canceled")
		count(o, answers, s.Forward.Latency.Count)
		o.ObserveFloat64(waiting, s.Forward.Latency.Sum.Seconds())
	}
}

func (i *instruments) ofMemory() observer {
	entries := i.sum("jatah.table.entries", "{key}", "Keys in memory.")
	evictions := i.counter("jatah.table.evictions", "{key}", "Records and backups of refilled keys that were dropped.")
	overflows := i.counter("jatah.table.overflows", "{request}",
		"Requests of new keys that were refused because the memory for keys was full.")

	return func(o metric.Observer, s *inspect.Stats, _ *inspect.Info) {
		count(o, entries, uint64(s.TrackedKeys), "kind", "account")
		count(o, entries, uint64(s.HotKeys), "kind", "active")
		count(o, entries, uint64(s.OwnedKeys), "kind", "ledger")
		count(o, entries, uint64(s.LocalKeys), "kind", "bucket")
		count(o, evictions, s.Evictions)
		count(o, overflows, s.Overflows)
	}
}

func (i *instruments) ofCluster() observer {
	debt := i.counter("jatah.debt", "{token}", "Tokens that the node, as owner, counted after they were spent.")
	pauses := i.counter("jatah.pauses", "{pause}", "Times that the node noticed that it had been paused.")
	panics := i.counter("jatah.panics", "{panic}", "Panics that the node has survived. The log has their stacks.")
	lapses := i.counter("jatah.lease.lapses", "{lapse}", "Times that the node's lease ran out.")
	undecided := i.counter("jatah.unavailable", "{request}", "Requests that were refused because no owner could decide.")
	handOffs := i.counter("jatah.handoffs", "{handoff}", "Partitions that were handed over between nodes.")
	ticks := i.counter("jatah.syncs", "{sync}", "Syncs.")
	ticking := i.seconds("jatah.sync.duration", "Total time of syncs: divide by jatah.syncs.")
	writes := i.counter("jatah.state.writes", "{write}", "Attempts to write the state file, by result.")

	return func(o metric.Observer, s *inspect.Stats, _ *inspect.Info) {
		count(o, debt, s.Debt)
		count(o, pauses, s.Pauses)
		count(o, panics, s.Panics)
		count(o, lapses, s.LeaseLapses)
		count(o, undecided, s.Unavailable)
		count(o, handOffs, s.HandoffsIn, "result", "received")
		count(o, handOffs, s.HandoffsOut, "result", "sent")
		count(o, handOffs, s.HandoffsLost, "result", "lost")
		count(o, ticks, s.Ticks.Count)
		o.ObserveFloat64(ticking, s.Ticks.Sum.Seconds())
		count(o, writes, s.StateWrites, "result", "ok")
		count(o, writes, s.StateFailures, "result", "failed")
	}
}

func (i *instruments) ofNetwork() observer {
	packets := i.counter("jatah.network.packets", "{packet}", "Packets between nodes.")
	bytes := i.counter("jatah.network.io", "By", "Bytes in packets between nodes.")
	dropped := i.counter("jatah.network.packets.dropped", "{packet}", "Packets that were not used.")

	return func(o metric.Observer, s *inspect.Stats, _ *inspect.Info) {
		count(o, packets, s.PacketsIn, "direction", "in")
		count(o, packets, s.PacketsOut, "direction", "out")
		count(o, bytes, s.BytesIn, "direction", "in")
		count(o, bytes, s.BytesOut, "direction", "out")
		for reason, n := range s.Dropped {
			count(o, dropped, n, "reason", reason)
		}
	}
}

// decisionsOf returns the counts of all results and sources, including zeros. A rate would miss the first decision of a
// series that appears only then.
func decisionsOf(l *inspect.LimitStats) []inspect.DecisionCount {
	const sources = int(jatah.SourceAllow) + 1
	all := make([]inspect.DecisionCount, 2*sources)
	for n := range all {
		all[n].Allowed = n%2 == 0
		all[n].Source = jatah.Source(n / 2)
	}
	for _, d := range l.Decisions {
		n := 2 * int(d.Source)
		if !d.Allowed {
			n++
		}
		if n < len(all) {
			all[n].Count = d.Count
		}
	}
	return all
}

func result(allowed bool) string {
	if allowed {
		return "allowed"
	}
	return "denied"
}

func (i *instruments) ofMembers() observer {
	members := i.gauge("jatah.members", "{node}", "Members as the node sees them.")
	counted := i.gauge("jatah.members.counted", "{node}", "Members in the member table.")
	silent := i.gauge("jatah.members.unresponsive", "{node}", "Members that have not answered the node for three syncs.")
	ready := i.gauge("jatah.ready", "1", "1: the node is ready. 0: it is joining or leaving.")
	outside := i.gauge("jatah.members.outside_view", "{node}", "Members that are alive and not in the member table.")
	table := i.gauge("jatah.membership.epoch", "{version}", "Version of the node's member table; 0: it has none.")
	coordinator := i.gauge("jatah.leader", "1", "1: the node is the coordinator, which gives the leases.")
	known := i.gauge("jatah.leader.known", "1", "1: the node knows who the coordinator is.")
	leased := i.gauge("jatah.leased", "1", "1: the node has a lease, so it decides for the keys that it owns.")
	owned := i.sum("jatah.partitions.owned", "{partition}", "Partitions whose keys the node owns.")
	underReplicated := i.sum("jatah.partitions.under_replicated", "{partition}",
		"Partitions that the node owns and whose backup is incomplete or does not answer.")

	return func(o metric.Observer, s *inspect.Stats, info *inspect.Info) {
		var quiet, out float64
		var own int
		for _, m := range info.Members {
			quiet += oneIf(m.Unresponsive)
			out += oneIf(m.State == inspect.Alive && !m.InView)
			if m.Self {
				own = m.Partitions
			}
		}
		o.ObserveFloat64(members, float64(s.Members), with("state", inspect.Alive))
		o.ObserveFloat64(members, float64(s.MembersFailed), with("state", inspect.Failed))
		o.ObserveFloat64(counted, float64(info.K))
		o.ObserveFloat64(silent, quiet)
		o.ObserveFloat64(ready, oneIf(info.Ready))
		o.ObserveFloat64(outside, out)
		o.ObserveFloat64(table, float64(info.Epoch))
		o.ObserveFloat64(coordinator, oneIf(info.Leader == info.Node))
		o.ObserveFloat64(known, oneIf(info.Leader != ""))
		o.ObserveFloat64(leased, oneIf(info.Lease > 0))
		o.ObserveInt64(owned, int64(own))
		o.ObserveInt64(underReplicated, int64(info.UnderReplicated))
	}
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
