package hybrid

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/jatah-io/jatah/bucket"
)

// The checker is docs/reference/guarantees.md. It sees only what clients saw, and the list of incidents.
// Quoted words in comments come from that page.

// lag is how late usage may reach a backup, or a refund another node: "a tick" for each hop, and one to spare.
const lag = 4 * tick

// row is a situation in the table of bounds.
type row uint8

const (
	planned    row = iota // "joins, leaves, rolling restarts"
	oneFailure            // "one node or one zone crashes or stalls, or one link fails"
	lossy                 // any request may be isolated, and any backup may trail, but no record is lost
	bothLost              // "owner and backup are both lost", or "split brain that outlasts grace"
)

func (r row) String() string { return [...]string{"planned", "one failure", "lossy", "both lost"}[r] }

// incident is a fault or a planned change. It lasts until the cluster is healthy again.
type incident struct {
	name        string
	row         row
	from, until int64
	healsAt     int64            // when a network partition ends
	crashed     int              // nodes
	ofLink      bool             // its ends can lose their leases, but still get requests from all others
	mayFound    bool             // a process without a cluster has reached most hosts
	failed      int              // nodes that may take escrow along
	isolated    []*simNode       // in the row oneFailure; in the later rows, all are
	nodes       int              // K: the fewest members that any node has seen
	changes     map[*simNode]int // of each node's view
	failovers   int              // in the later rows: changes of the membership view
}

func (f *incident) overlaps(from, until int64) bool {
	return f.from-lag <= until && from <= f.until+lag
}

// isolates says that a request may reach neither the owner nor an acting owner. A concurrency limit "has no acting
// owner". A short deadline "leaves time for the backup of a failed owner", but not for a handoff. A plan change
// during a failover "leaves the key to the shares". At a distance, the promotion of a backup is a handoff too, which
// may outlast the timeouts for the owner and the acting owner.
func (f *incident) isolates(k *simKey, op *operation) bool {
	isolated := f.row >= lossy || slices.Contains(f.isolated, op.node)
	changed := slices.ContainsFunc(k.quotaChanges, func(at int64) bool { return f.overlaps(at, at) })
	missedHandoff := op.hurried && (f.row == planned || op.done-op.sent > 2*50*ms)
	return f.overlaps(op.sent, op.done) && (isolated || changed || k.limit.permits() || missedHandoff)
}

// at returns the incident as it affects a key. An owner that has lost permits gives no answer while their holders may
// still report them, "for `grace` at most".
func (f *incident) at(k *simKey) *incident {
	if f.row < bothLost || !k.limit.permits() {
		return f
	}
	longer := *f
	longer.until += simGrace
	return &longer
}

// decidedWhileIsolated says that an isolated node may have admitted a take as the owner, before its lease ended.
func (f *incident) decidedWhileIsolated(op *operation) bool {
	inPartition := f.from <= op.done && op.sent < f.healsAt
	return inPartition && op.result.Source <= SourceOwner && slices.Contains(f.isolated, op.node)
}

type opKind uint8

const (
	opTake   opKind = iota // also a reservation, and a permit
	opRefund               // also the end of a reservation or a permit, and a reset
	opCharge               // also a commit above the estimate
)

// operation is what a client knows of one call, with all its retries.
type operation struct {
	kind       opKind
	what       string // for the trace
	keys       []*simKey
	node       *simNode
	sent, done int64
	tokens     int64
	result     Decision
	sources    map[*simKey]Source // of a take with several keys
	hurried    bool               // a handoff may take longer than it waits
	unanswered bool               // an attempt got no answer from an owner
	background bool               // a charge that nobody waits for
	raised     bool               // by a plan, an override or a new definition
	began      int64              // for the end of a reservation or a permit: when that was requested
}

// source says how the take of one key was decided.
func (op *operation) source(k *simKey) Source {
	if source, ok := op.sources[k]; ok {
		return source
	}
	return op.result.Source
}

type violation struct {
	op      *operation
	key     *simKey
	problem string
}

// check returns the earliest violation of the guarantees, or nil.
func (s *simulation) check() (first *violation) {
	report := func(op *operation, k *simKey, format string, args ...any) {
		if first == nil || op.done < first.op.done {
			first = &violation{op, k, fmt.Sprintf(format, args...)}
		}
	}
	s.noteLateAnswers()
	owedBy := map[*operation]int{}
	for _, k := range s.keys {
		for _, rule := range k.upper {
			if op, extra := s.overAdmission(k, rule); op != nil {
				report(op, k, "over-admission by %.2f tokens under %v", extra, rule)
			}
		}
		for _, op := range s.owed(k) {
			if owedBy[op]++; owedBy[op] == len(op.keys) {
				report(op, op.keys[0], "false denial")
			}
		}
		for _, op := range k.history {
			if !s.mayEndSo(k, op) {
				report(op, k, "a result that no fault explains")
			}
		}
	}
	return first
}

// noteLateAnswers adds incidents for operations that have timed out without a fault: "A node that gets no answer in
// time, for any reason, is isolated for that request." A flood can do that to hurried ones that wait for the backup.
// Otherwise it takes a slow recall, which must be rare. A run may have one such case, or three if time is short.
func (s *simulation) noteLateAnswers() {
	faults, spare := len(s.incidents), 1
	if s.has("distance") || s.has("short deadlines") {
		spare = 3
	}
	for _, k := range s.keys {
		for _, op := range k.history {
			if !op.unanswered || s.mayEndSo(k, op) {
				continue
			}
			if slices.ContainsFunc(s.incidents[faults:], func(f *incident) bool { return f.overlaps(op.sent, op.done) }) {
				op.hurried = true // the same case
				continue
			}
			if !op.hurried || !slices.ContainsFunc(op.keys, (*simKey).confirmed) {
				if spare--; spare < 0 {
					return
				}
			}
			late := &incident{name: "a late answer", row: planned, from: op.sent, until: op.done, nodes: s.seeds}
			s.incidents, op.hurried = append(s.incidents, late), true
		}
	}
}

// admitsBy has the fallbacks that admit, and the source that they report.
var admitsBy = map[Fallback]Source{FallbackShare: SourceShare, FallbackAllow: SourceAllow}

// mayEndSo says whether an error or the fallback has a cause.
func (s *simulation) mayEndSo(k *simKey, op *operation) bool {
	d, grace := op.result, int64(s.cfg.Grace)
	switch {
	case d.Err == nil && op.source(k) <= SourceOwner, errors.Is(d.Err, errGaveUp):
		return true
	case s.has("full memory") && errors.Is(d.Err, ErrOverflow):
		return true
	case s.has("full memory") && op.source(k) == SourceAllow && s.cfg.Overflow == OverflowAllow:
		return true
	case op.kind == opTake && !slices.ContainsFunc(op.keys, (*simKey).mayBeUnavailable) && failedClosed(d):
		return false
	case errors.Is(d.Err, ErrPermit) && s.during(s.leastHarmful(op), op.began, op.began) != nil:
		return true // a share has granted it, and the owner does not know it yet
	case errors.Is(d.Err, ErrPermit) && s.during(oneFailure, op.sent, op.done) != nil:
		return true // the node has retried a release that the failed owner had carried out
	case errors.Is(d.Err, ErrUnknownReservation), errors.Is(d.Err, ErrPermit):
		return s.during(bothLost, op.began, op.done) != nil
	case d.OK && op.kind == opTake && op.source(k) > SourceOwner && op.source(k) != admitsBy[k.limit.Fallback]:
		return false
	case slices.ContainsFunc(op.keys, waitsForLostRecords) && s.during(lossy, op.sent-grace, op.done) != nil:
		return true
	}
	return s.during(s.leastHarmful(op), op.sent, op.done) != nil
}

// failedClosed says that a node has answered with an error or a 503.
func failedClosed(d Decision) bool {
	stopped := errors.Is(d.Err, errNodeDied) || errors.Is(d.Err, ErrClosed)
	return !stopped && (d.Err != nil || d.Source == SourceDeny)
}

// mayBeUnavailable says that the key's fallback does not admit, or that it has none.
func (k *simKey) mayBeUnavailable() bool {
	_, admits := admitsBy[k.limit.Fallback]
	return !admits || k.style == "reservations" || k.style == "retries"
}

// waitsForLostRecords says that the owner admits nothing after it has lost the key's record, "for `grace` at most".
func waitsForLostRecords(k *simKey) bool {
	return k.limit.Fallback == FallbackWait || k.limit.permits()
}

// leastHarmful returns the first row in which an operation may go without its owner's answer.
func (s *simulation) leastHarmful(op *operation) row {
	if op.hurried {
		return planned
	}
	return oneFailure
}

// during returns the last incident of at least the given row that overlaps an interval, or nil.
func (s *simulation) during(least row, from, until int64) (last *incident) {
	for _, f := range s.incidents {
		if f.row >= least && f.overlaps(from, until) && (last == nil || f.until > last.until) {
			last = f
		}
	}
	return last
}

// overAdmission returns the first take that the optimistic ledger cannot cover, and the missing tokens.
func (s *simulation) overAdmission(k *simKey, rule *bucket.Rule) (*operation, float64) {
	var entries []entry
	var admitted []*operation
	for _, op := range k.history {
		e := change(op.sent, op.done+s.skew, op.tokens)
		certain := op.result.OK && op.result.Source <= SourceOwner
		// Refunds cover "denied take-alls and takes whose answer came too late".
		mayBeRefunded := op.kind == opTake && (op.unanswered || len(op.keys) > 1)
		switch {
		case op.kind == opTake && op.result.OK && op.source(k) != SourceAllow:
			entries, admitted = append(entries, e), append(admitted, op)
		case mayBeRefunded && rule.Linear(): // a bucket refills meanwhile
			entries = append(entries, change(e.from, e.from, e.tokens), change(e.from, s.effectiveBy(op), -e.tokens))
		case mayBeRefunded && rule.WindowEnd(worldEpoch+e.from) <= worldEpoch+e.until+tick/2:
			// "Within a round trip of a window's end, a refund may count in the next window."
			entries = append(entries, change(e.from, e.from, e.tokens), change(e.from, e.until+tick/2, -e.tokens))
		case op.kind == opRefund: // "Refunds return in full, capped at the burst"
			entries = append(entries, change(e.from, s.effectiveBy(op), -e.tokens))
		case op.kind == opCharge && (k.limit.Mode == Split || k.limit.Algorithm == AnchoredWindow):
			// It weighs only on one share, or only until a window ends that the model does not know.
		case op.background && s.during(planned, op.sent, op.done) != nil: // "a fault can delay or lose that charge"
		case op.kind == opCharge && certain:
			entries = append(entries, change(e.from, e.until+lag, e.tokens))
		}
	}
	for _, at := range k.limit.redefined { // usage "is capped at the new capacity"
		entries = append(entries, change(at, at+lag, -rule.Limit()*(raise-1)/raise))
	}
	for _, f := range s.incidents {
		f = f.at(k)
		if extra := s.extra(k, rule, f, entries, admitted); extra > 0 {
			entries = append(entries, change(f.from-lag, f.until+lag+s.skew, -extra))
		}
	}
	slices.SortStableFunc(admitted, func(a, b *operation) int { return cmp.Compare(a.done, b.done) })
	l := newLedger(rule, true, entries)
	for _, op := range admitted {
		now := op.done + s.skew
		burst := float64(rule.Limit()) * (1 + k.limit.Overshoot)
		// A share admits "also" while the key still owes what it used under a higher quota.
		owedByOneShare := len(k.quotaChanges) > 0 && s.onlyShare(k, op)
		if k.varies() && !op.raised && !s.nearQuotaChange(k, op) && !owedByOneShare {
			burst /= raise
		}
		if s.has("full memory") { // "A full owner cannot store what nodes have spent of their allowances"
			burst += float64(k.allowance(2))
		}
		if extra := l.usage(now, now) - burst; extra > 1e-6 && extra > float64(k.chargedDuring(op)) {
			return op, extra
		}
	}
	return nil, 0
}

// chargedDuring returns the charges that may have followed a take, although they ended before its answer arrived.
func (k *simKey) chargedDuring(take *operation) (tokens int64) {
	for _, op := range k.history {
		if op.kind == opCharge && op.done > take.sent && op.done+lag <= take.done {
			tokens += op.tokens
		}
	}
	return tokens
}

// extra is the column "extra tokens admitted, at most", for one incident.
func (s *simulation) extra(k *simKey, rule *bucket.Rule, f *incident, entries []entry, admitted []*operation) int64 {
	from, until, b := f.from-lag, f.until+s.skew, rule.Limit()
	if k.limit.Mode == Split { // "A change of members can add one burst, and an isolated node keeps its share"
		return int64(1+f.failovers) * new(account).drain(rule, from, until)
	}
	var shares, charged int64
	if k.limit.Fallback == FallbackShare {
		shares = s.shares(k, rule, f, admitted)
	}
	exact := k.confirmed() && k.style != "retries" && f.row < bothLost  // "0 when one node or zone fails"
	if exact && k.limit.permits() && k.limit.Fallback != FallbackWait { // "an isolated owner can grant up to `max`"
		isolated := slices.DeleteFunc(slices.Clone(admitted), func(op *operation) bool {
			anyOwner := (f.row == lossy || f.ofLink) && f.overlaps(op.sent, op.done) && op.result.Source <= SourceOwner
			return !anyOwner && !f.decidedWhileIsolated(op)
		})
		shares += min(b, int64(len(isolated)))
	}
	if exact && f.row != planned { // "Refunds can add": a late take refills at an isolated owner, and returns in full
		shares += k.refillOfLateTakes(rule, f)
	}
	// With an isolated request, "the owner counts as stalled".
	faultless := f.row == planned && shares == 0
	if faultless || exact {
		return shares
	}
	for _, op := range k.history { // the bounds are for admitted tokens, but charges can take a key beyond its burst
		if op.kind == opCharge && op.sent <= until {
			charged += op.tokens
		}
	}
	failed := f.failed
	if slices.ContainsFunc(admitted, f.decidedWhileIsolated) { // "An isolated owner ... adds the `a` of every node"
		failed = max(failed, f.nodes)
	}
	extra := shares + int64(failed)*k.allowance(f.nodes)
	if f.row == bothLost { // "the key starts full", and "each side enforces the whole limit"
		return charged + extra + int64(1+f.failovers)*new(account).drain(rule, from, until)
	}
	// A second decider works from the backup: "one burst, plus r·t", but not the "usage that reached the backup".
	backup, _ := newLedger(rule, true, entries).at(from, from)
	var unreplicated int64
	for _, e := range entries {
		if e.from <= until && e.until > from && e.tokens < 0 {
			backup.add(rule, from, max(-b, e.tokens))
		} else if e.from <= until+lag && e.until > from && e.tokens > 0 {
			unreplicated += e.tokens
		}
	}
	deciders := int64(1)
	if f.row == lossy {
		deciders += int64(f.failovers)
	} else if s.has("distance") { // a node that returns gets a handoff, in which "a request may then be isolated"
		deciders = max(1, int64(f.failovers))
	}
	return charged + min(unreplicated, extra+deciders*backup.drain(rule, from, until))
}

// refillOfLateTakes returns how much of the takes that an isolated node did not answer can refill during an incident.
func (k *simKey) refillOfLateTakes(rule *bucket.Rule, f *incident) (tokens int64) {
	for _, op := range k.history {
		if op.kind == opTake && op.unanswered && op.done > op.sent && f.isolates(k, op) && rule.Linear() {
			tokens += op.tokens
		}
	}
	return min(tokens, new(account).drain(rule, f.from, f.until+lag)-rule.Limit()+1) // rounded up
}

// shares is "m · (max(cost, b/K) + r·t/K)", for the isolated nodes that have admitted by fallback.
func (s *simulation) shares(k *simKey, rule *bucket.Rule, f *incident, admitted []*operation) (sum int64) {
	used, dearest := map[*simNode]int64{}, int64(0)
	for _, op := range admitted {
		if f.isolates(k, op) && op.source(k) == SourceShare {
			used[op.node] += op.tokens
			dearest = max(dearest, op.tokens)
		}
	}
	share := rule.Share(f.nodes, 0)
	for _, tokens := range used {
		sum += min(tokens, new(account).drain(share, f.from, f.until+lag+s.skew)+max(0, dearest-share.Limit()))
	}
	return sum
}

// effectiveBy returns when an operation has certainly reached the key's record, if it ever does.
func (s *simulation) effectiveBy(op *operation) int64 {
	if f := s.during(planned, op.sent, op.done); f != nil {
		return max(op.done, f.until) + lag + s.skew
	}
	return op.done + lag + s.skew
}

// owed is the column "requests within the limit". It returns the denied takes for which this key had the tokens.
func (s *simulation) owed(k *simKey) (owed []*operation) {
	l := newLedger(k.limit.lower, false, s.worstCase(k))
	for _, op := range k.history { // by the time at which they were sent
		if op.kind != opTake || op.result.OK || op.result.Blocked || op.result.Err != nil || op.source(k) == SourceDeny {
			continue
		}
		burst := float64(l.rule.Limit())
		if k.varies() && op.raised && !s.nearQuotaChange(k, op) {
			burst *= raise
		}
		tokens := burst - l.usage(op.sent-lag, op.done+s.skew)
		if s.onlyShare(k, op) && op.source(k) == SourceShare && len(k.quotaChanges) > 0 {
			continue // a share begins with a part of the balance, which says little under another quota
		}
		if s.onlyShare(k, op) && !s.hasWholeLimit(k, op) { // "up to the share at those nodes"
			tokens = min(tokens, s.tokensWhenShareBegan(k, op, burst))
			tokens = math.Floor(tokens/float64(s.sharers(k, op))) - float64(1+k.usedAt(op.node, op.done, s.mostNodes))
		}
		if tokens >= float64(op.tokens) {
			owed = append(owed, op)
		}
	}
	return owed
}

// tokensWhenShareBegan returns the balance of a window at a node's first fallback within one period before a take.
// "In a window, the rest counts as used at that moment."
func (s *simulation) tokensWhenShareBegan(k *simKey, op *operation, burst float64) float64 {
	rule := k.limit.lower
	i := slices.IndexFunc(k.history, func(o *operation) bool {
		return o.node == op.node && o.source(k) == SourceShare && o.done > op.sent-int64(rule.Retention())
	})
	if rule.Linear() || i < 0 || k.history[i] == op {
		return burst
	}
	return burst - newLedger(rule, false, s.worstCase(k)).usage(k.history[i].sent-lag, k.history[i].done+s.skew)
}

// nearQuotaChange says that the old quota or the new one may apply to a take. The owner learns of a change with the
// key's next take.
func (s *simulation) nearQuotaChange(k *simKey, op *operation) bool {
	return slices.ContainsFunc(k.quotaChanges, func(at int64) bool {
		next := slices.IndexFunc(k.history, func(o *operation) bool {
			return o.kind == opTake && o.sent > at+lag && o.result.Err == nil
		})
		return at <= s.effectiveBy(op) && (next < 0 || op.sent <= s.effectiveBy(k.history[next]))
	})
}

// onlyShare says that the node of a take had only its share to give.
func (s *simulation) onlyShare(k *simKey, op *operation) bool {
	isolated := func(f *incident) bool { return f.at(k).isolates(k, op) }
	return k.limit.Mode == Split || op.source(k) == SourceShare && slices.ContainsFunc(s.incidents, isolated)
}

// sharers returns the most nodes among which a limit can be divided.
// One of two nodes "enforces the whole limit after 3 s" without a lease.
func (s *simulation) sharers(k *simKey, op *operation) int {
	f := s.during(lossy, op.sent, op.sent)
	alone := f != nil && f.healsAt > op.done && op.sent > f.from+4*sec
	if s.mostNodes == 2 && alone && k.limit.Mode != Split && !k.limit.permits() {
		return 1
	}
	return s.mostNodes
}

// hasWholeLimit says that the share of a key is its whole limit, and has been since the key's first request.
func (s *simulation) hasWholeLimit(k *simKey, op *operation) bool {
	first := k.history[0]
	samePartition := s.during(lossy, first.sent, first.sent) == s.during(lossy, op.sent, op.sent)
	return s.mostNodes == 2 && samePartition && s.sharers(k, first) == 1 && s.sharers(k, op) == 1
}

// usedOffline returns the number of takes of a new token bucket during an isolation, if the isolated node has decided
// them all by its share. They reach the owner late, but refill from their own time.
func (s *simulation) usedOffline(k *simKey) (takes int) {
	plainBucket := k.limit.WithDefaults().Algorithm == TokenBucket && len(k.upper) == 1 && k.limit.Mode != Split
	if !plainBucket || k.varies() || len(k.history) == 0 {
		return 0
	}
	f := s.during(planned, k.history[0].sent, k.history[0].sent)
	if f == nil || f.row == bothLost || len(f.isolated) != 1 {
		return 0
	}
	for ; takes < len(k.history) && k.history[takes].sent <= f.until+lag; takes++ {
		op := k.history[takes]
		atOnce := op.kind == opTake && len(op.keys) == 1 && op.done == op.sent && op.done < f.healsAt
		if !atOnce || op.result.Source != SourceShare || op.node != f.isolated[0] {
			return 0
		}
	}
	return takes
}

// countsOnce says that "a request with an idempotency key counts once", because its record was not lost.
func (s *simulation) countsOnce(op *operation) bool {
	return op.keys[0].style == "retries" && !s.has("full memory") && s.during(bothLost, op.sent, op.done) == nil
}

// convertedBy returns the latest time as of which a redefinition applies to a key. An idle key is converted at its next
// use, and an owner that has started meanwhile dates the new definition from its own start.
func (s *simulation) convertedBy(k *simKey, redefined int64) int64 {
	by := redefined
	for _, f := range s.incidents {
		usedBefore := func(op *operation) bool { return op.result.OK && op.sent > redefined+lag && op.done+lag < f.from }
		if !slices.ContainsFunc(k.history, usedBefore) {
			by = max(by, f.until)
		}
	}
	return by
}

// worstCase returns the entries of the pessimistic ledger.
func (s *simulation) worstCase(k *simKey) (entries []entry) {
	offline := s.usedOffline(k)
	for i, op := range k.history {
		e := change(op.sent, s.effectiveBy(op), op.tokens)
		if i < offline {
			e.until = op.done + lag + s.skew
		}
		faulty := s.during(s.leastHarmful(op), op.sent, op.done) != nil
		// "Tokens stay held if their answer or their refund is lost". A node also retries a take by itself.
		lost := faulty && (op.unanswered || op.done > op.sent+50*ms)
		held := e // what an acting owner has allowed in vain
		if lost && len(k.upper) > 1 && k.limit.Fallback == FallbackShare && !k.confirmed() {
			held.until += 3 * sec // it "may stay held for 3 s"
		}
		switch {
		case op.kind == opRefund:
			answeredByBackup := op.keys[0].style == "reservations" // "the failure of one node or zone loses none"
			mayBeLost := faulty && !answeredByBackup || s.during(bothLost, 0, op.done+snapshotEvery) != nil
			if op.result.OK && !mayBeLost && k.limit.refundsAreExact() {
				entries = append(entries, change(e.from, e.until, -e.tokens))
			}
		case op.kind == opCharge && lost: // it "may count up to 30 s late"
			entries = append(entries, e, change(e.from, e.until+requestTimeout, e.tokens))
		case op.result.OK && lost && !s.countsOnce(op):
			entries = append(entries, e, held)
		case op.result.OK || op.kind == opCharge:
			entries = append(entries, e)
		case lost || op.unanswered || len(op.keys) > 1: // an owner may have allowed it, and then got a refund
			// A key that restarts "from the last snapshot" may have the take without its refund.
			mayBeSaved := s.cfg.Saves && s.during(bothLost, op.sent, op.done+snapshotEvery+lag) != nil
			held.undone = !faulty && !k.limit.Queued() && !mayBeSaved
			entries = append(entries, held)
		}
	}
	for _, at := range k.limit.redefined { // capped usage counts as taken at that time
		entries = append(entries, change(at, s.convertedBy(k, at)+lag, k.limit.lower.Limit()))
	}
	for _, f := range s.incidents {
		if grant := k.largestGrant(); f.failed > 0 && grant > 0 { // "were granted to a failed node"
			entries = append(entries, change(f.from-lag, f.until+lag, int64(f.failed)*grant))
		}
	}
	return entries
}
