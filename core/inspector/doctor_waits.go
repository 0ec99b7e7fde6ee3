package inspector

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/display"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/model"
)

const (
	// waitsTopic is apart from the health report, which must stay small enough to arrive where TCP is closed.
	waitsTopic   = "jatah.waits"
	waitsTimeout = time.Second
	// maxWaitReports is how many of its busiest limits a node reports.
	maxWaitReports = 200
	// minWaits keeps the doctor quiet about limits with little traffic. A node's first request always waits, and a few
	// round trips a minute are not worth a change.
	minWaits = 100
)

// waitReport describes the recent decisions of one limit on one node. That node also writes the advice, because only
// it knows the quotas and costs of its requests.
type waitReport struct {
	Limit             string
	Decisions, Waited uint64
	Cause             hybrid.WaitCause // the most frequent one
	Reason, Advice    string           // for that cause
}

// handleWaits sends the reports of this node's busiest limits.
func (in *Inspector) handleWaits(context.Context, string, []byte) ([]byte, error) {
	limits, nodes := in.parts.Engine.Locality(), in.parts.Engine.Info().MemberCount
	sortFunc(limits, func(a, b hybrid.Locality) int { return cmp.Compare(b.Decisions, a.Decisions) })
	reports := make([]waitReport, min(len(limits), maxWaitReports))
	for i := range reports {
		l, r := &limits[i], &reports[i]
		r.Limit, r.Decisions = l.Limit, l.Decisions
		for cause := range hybrid.WaitCauses {
			r.Waited += l.Waits[cause].Count
			if l.Waits[cause].Count > l.Waits[r.Cause].Count {
				r.Cause = cause
			}
		}
		if r.Waited > 0 {
			r.Reason, r.Advice = explainWaits(r.Cause, l.Waits[r.Cause], nodes)
		}
	}
	return json.Marshal(reports)
}

// fetchWaits collects the reports of all members. It skips those that do not respond, which other checks report.
func (in *Inspector) fetchWaits(ctx context.Context) (all []waitReport) {
	ctx, cancel := context.WithTimeout(ctx, waitsTimeout)
	defer cancel()
	for _, reply := range in.parts.Topics.CallAll(ctx, waitsTopic, nil) {
		var reports []waitReport
		if reply.Err == nil && json.Unmarshal(reply.Body, &reports) == nil {
			all = append(all, reports...)
		}
	}
	return all
}

// checkWaits reports the limits of which most recent decisions have waited. These are notes, because the limits hold.
// Only the first findings are listed, so limits that wait by design come last, and those with more waits first.
func (w *review) checkWaits() {
	mostWaitsFirst := func(a, b waitReport) int {
		return cmp.Or(cmp.Compare(b.Waited, a.Waited), cmp.Compare(a.Limit, b.Limit))
	}
	totals := map[string]waitReport{} // with the cause of the node that has waited most
	for _, r := range slices.SortedFunc(slices.Values(w.waits), mostWaitsFirst) {
		if total, ok := totals[r.Limit]; ok {
			total.Decisions += r.Decisions
			total.Waited += r.Waited
			r = total
		}
		totals[r.Limit] = r
	}
	limits := slices.SortedFunc(maps.Values(totals), func(a, b waitReport) int {
		return cmp.Or(display.TrueFirst(a.Cause < hybrid.WaitStrict, b.Cause < hybrid.WaitStrict), mostWaitsFirst(a, b))
	})
	for _, l := range limits {
		if l.Waited >= minWaits && l.Waited > l.Decisions/2 {
			w.note("waits", nil, fmt.Sprintf("The limit %s waited for another node in %d of its last %d decisions. %s",
				l.Limit, l.Waited, l.Decisions, l.Reason), l.Advice)
		}
	}
}

// explainWaits returns the row of the table in docs/how-to/local-decisions.md that applies, with the limit's numbers.
// A test checks that both name the same causes and settings.
func explainWaits(cause hybrid.WaitCause, w hybrid.Waits, nodes int) (reason, advice string) {
	s, _ := w.Spec.Under(spec.Quota{}) // the limit is valid
	quota := describeQuota(w)
	small := fmt.Sprintf("has at most %d tokens or a burst below %d", hybrid.MaxScarce, hybrid.MinSlowBurst)
	switch cause {
	case hybrid.WaitSmallBurst:
		return fmt.Sprintf("Small burst: %s has a burst of %d, which gives only some or none of %d nodes an allowance.",
				quota, s.Capacity(), nodes),
			adviseLocal(s, nodes, w.Cost) + " Change nothing if it is small on purpose, as for logins or pacing."
	case hybrid.WaitLargeCost:
		return fmt.Sprintf("Large costs: requests cost up to %d tokens, but %s lets each of %d nodes spend only %d.",
			w.Cost, quota, nodes, hybrid.MaxLocalCost(s, nodes)), adviseLocal(s, nodes, w.Cost)
	case hybrid.WaitSlowQuota:
		return fmt.Sprintf("Slow quota: %s %s, and takes over ten minutes to refill.", quota, small),
			adviseLocal(s, nodes, w.Cost) + " Change nothing if it is small on purpose, as for logins or a free tier."
	case hybrid.WaitSeveralRates:
		return fmt.Sprintf("Several rates: %s %s, takes over ten minutes to refill, and has no short "+
				"rate whose burst fits four times into each longer rate.", quota, small),
			adviseLocal(s, nodes, w.Cost) + " Or change `rates` so that it has such a rate."
	case hybrid.WaitLowBalance:
		return "Keys near their limit: the owner decides a key's last tokens, so that none is spent twice.",
			"`jatah top` shows the keys. If they are ordinary users, raise `rate`. Otherwise the limit is doing its job."
	case hybrid.WaitSmallShare:
		burst := int64(nodes)
		if !s.CountsPermits() {
			burst = w.Costs.MinSplitBurst(s.Capacity(), nodes)
		}
		return fmt.Sprintf("Small shares: %s cannot give each of %d nodes enough for its most expensive request.",
			quota, nodes), fmt.Sprintf("Raise %s to %d.", burstSetting(&s), burst)
	case hybrid.WaitStrict:
		return "Strict mode: the owner decides each request.",
			"Change nothing if you need exact balances. Otherwise remove `mode: strict`."
	case hybrid.WaitForBackup:
		return "Fallback wait: each request waits until the backup has recorded it.",
			"Change nothing if a crash must lose no usage. Otherwise remove `fallback: wait`."
	case hybrid.WaitAlgorithm:
		return fmt.Sprintf("Algorithm: under this %s limit, the owner must see each request when it happens.", s.Algorithm),
			"Change nothing if you need this algorithm. Otherwise use `algorithm: token_bucket`."
	case hybrid.WaitOperation:
		return "Kind of call: the owner decides takes of cost 0, which only check a key.",
			"No setting changes that. Use a plain take where it is enough."
	default:
		return "Rare or bunched requests: a node has no allowance after some seconds without traffic, or once a key has " +
				"used it up.",
			"If single keys send many requests at once, raise `burst`. Fix any finding on differing limits or suspended " +
				"allowances first, because those have the same effect. So does a slow quota with very many keys."
	}
}

// describeQuota names the quota under which requests have waited. It may be that of an override or of the request.
func describeQuota(w hybrid.Waits) string {
	if w.Quota.Plan != "" {
		return "the plan " + w.Quota.Plan
	}
	return "the quota " + spec.Describe(spec.Quota{Rate: w.Spec.Rate, Rates: w.Spec.Rates, Max: w.Spec.Max})
}

// adviseLocal says which burst or mode lets all nodes decide a cost locally, and at what price.
func adviseLocal(s spec.Spec, nodes int, cost int64) string {
	inHybrid := s
	inHybrid.Mode = model.Hybrid
	burst, hybridBurst := localBurst(s, nodes, cost), localBurst(inHybrid, nodes, cost)
	raise := fmt.Sprintf("Raise %s to %d.", burstSetting(&s), burst)
	setMode := "`mode: hybrid`"
	if hybridBurst > s.Capacity() {
		setMode += fmt.Sprintf(", and raise %s to %d", burstSetting(&s), hybridBurst)
		// The cost is the largest one, and may be an outlier that is not worth a larger burst.
		if covered := hybrid.MaxLocalCost(inHybrid, nodes); covered < cost {
			setMode += fmt.Sprintf(" if costs above %d are common", covered)
		}
	}
	price := describeExcess(withBurst(inHybrid, hybridBurst), nodes, cost)
	switch {
	case hybridBurst == 0:
		return "No burst or mode makes such a cost local."
	case burst == 0:
		return "Set " + setMode + "." + price
	case burst == hybridBurst: // the mode is set already, or does not help
		return raise + price
	}
	return raise + " Or set " + setMode + "." + price
}

// describeExcess states the price of mode hybrid in a sentence to append, or returns "" if the limit stays exact.
func describeExcess(s spec.Spec, nodes int, cost int64) string {
	excess := hybrid.Excess(s, nodes, cost)
	if excess == 0 {
		return ""
	}
	return fmt.Sprintf(" A key that reaches all nodes at once may then exceed the limit by %s.",
		display.Plural(excess, "token"))
}

// localBurst returns a burst, at least the current one, with which all nodes decide a cost locally and checkExcess has
// no finding, or else 0. It asks the engine about each candidate, because a larger burst may refill too slowly.
func localBurst(s spec.Spec, nodes int, cost int64) int64 {
	// The allowance pool is a half or a twentieth of the burst. It must hold the cost twice, or once for each other node.
	others := int64(nodes - 1)
	candidates := []int64{0, hybrid.MinSlowBurst, 2 * 2 * cost, 20 * 2 * cost, 2 * others * cost, 20 * others * cost}
	slices.Sort(candidates)
	for _, candidate := range candidates {
		burst := max(candidate, s.Capacity(), minHybridBurst(nodes))
		if hybrid.MaxLocalCost(withBurst(s, burst), nodes) >= cost {
			return burst
		}
	}
	return 0
}

// withBurst returns the definition after the change that burstSetting names.
func withBurst(s spec.Spec, burst int64) spec.Spec {
	rates := slices.Clone(spec.RatesOf(spec.DefaultQuota(s)))
	for i, rate := range rates {
		if i == 0 && s.HasBurst() {
			s.Burst = max(burst, cmp.Or(s.Burst, rate.Count))
		} else {
			rates[i].Count = max(burst, rate.Count)
		}
	}
	s.Rate, s.Rates = bucket.Rate{}, rates
	return s
}

// burstSetting names what sets the burst. Only the first rate of a bucket has the setting burst.
// The burst of each other rate is its count.
func burstSetting(s *spec.Spec) string {
	severalRates := len(s.Rates) > 1
	switch {
	case s.Algorithm == spec.Concurrency:
		return "`max`"
	case s.HasBurst() && severalRates:
		return "`burst`, and the count of each further rate, at least"
	case s.HasBurst():
		return "`burst`"
	case severalRates:
		return "the count of each rate at least"
	}
	return "the count of the rate"
}
