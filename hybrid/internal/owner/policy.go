package owner

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/kv"
	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/keytable"
	"github.com/jatah-io/jatah/internal/wire"
)

// Policy is what an owner must know of one quota of a limit. It never changes.
// Requests carry their policy, so an owner can decide for a limit that its own program has not defined.
type Policy struct {
	Limit        string
	Quota        quota.Quota
	Rule         *bucket.Rule
	Text         string // rule and quota, as records and messages name them
	Permits      bool   // the limit counts permits, not tokens
	NeedsBackup  bool   // fallback wait: no answer is better than one that a crash could undo
	Split        bool   // the rule is a node's own share
	HasAllowance bool   // nodes may spend some tokens of each key without asking: see Allowance
	Transient    bool   // made for one request; no cell, account or credit may keep them in memory
	Overshoot    int64  // tokens of standing credit that the owner does not keep back
	Since        int64  // when this policy replaced another on this node; 0: it is the first
	hadAllowance bool   // an earlier policy was Standing
	parsed       bool   // it comes from a message or a record, and not from a definition of this node

	Interval time.Duration // see bucket.Rule.Interval
	NameHash keytable.Hash // of Limit
	gcra     bucket.GCRA
	hasGCRA  bool
}

// NewPolicy returns the policy of one quota of a limit.
func NewPolicy(limit string, q quota.Quota, rule *bucket.Rule) Policy {
	p := Policy{Limit: limit, Quota: q, Rule: rule, Text: rule.String() + "\n" + q.Encode(),
		Permits: rule.Spec().Algorithm == "concurrency", Interval: rule.Interval(), NameHash: keytable.HashOf(limit)}
	p.gcra, p.hasGCRA = rule.GCRA()
	return p
}

// Replace notes that p takes the place of old now.
func (p *Policy) Replace(old *Policy, now int64) {
	p.hadAllowance = old.HasAllowance || old.hadAllowance
	p.Since = now
	if p.Text == old.Text {
		p.Rule = old.Rule
		p.Since = old.Since
	}
}

// Share returns the policy of one of k nodes in mode split. since is when k came about.
func (p *Policy) Share(k, rank int, since int64) Policy {
	share := NewPolicy(p.Limit, p.Quota, p.Rule.Share(k, rank))
	share.Split = true
	share.Since = max(p.Since, since)
	return share
}

// longestRefill is the longest time in which a limit with standing credit refills. Longer limits are quotas.
// People read how much of a quota is left, so its owner decides.
const longestRefill = 10 * time.Minute

// SupportsAllowance says whether a rule can count tokens after nodes have spent them on standing credit.
func SupportsAllowance(rule *bucket.Rule) bool {
	s := rule.Spec()
	switch s.Algorithm {
	case "anchored_window", "burst_average", "concurrency": // they need the exact time of each take
		return false
	}
	return !queues(s) && !rule.DenyAll() && rule.Retention() <= longestRefill
}

func queues(s bucket.Spec) bool { return s.Queue > 0 || s.MaxWait > 0 }

// reserve is the part of each key that the owner keeps back for the standing credit of other nodes.
func (p *Policy) allowanceReserve() int64 { return p.Rule.Limit() / 2 }

// Allowance is the standing credit of one node in a cluster of so many nodes. The node may have spent that many tokens
// of a key which the owner has not confirmed.
func (p *Policy) Allowance(nodes int) int64 {
	if !p.HasAllowance || nodes < 2 {
		return 0
	}
	return min((p.allowanceReserve()+p.Overshoot)/int64(nodes-1), p.Rule.Limit(), MaxGrant)
}

// Confirmed says that answers wait until the backup has the record.
func (p *Policy) AwaitsBackup() bool {
	if p.Split { // a share has no backup
		return false
	}
	return p.NeedsBackup || p.Permits
}

// Write appends the policy.
func (p *Policy) Write(w *wire.Writer) {
	defer w.End(w.Begin())
	w.String(p.Limit)
	w.String(p.Text)
	w.Bool(p.NeedsBackup)
	w.Bool(p.Split)
	w.Bool(p.HasAllowance)
	w.Int(p.Overshoot)
}

// ReadPolicy reads what Write wrote. It returns nil if this version does not know the rule.
func ReadPolicy(in *wire.Reader) *Policy {
	defer in.End(in.Begin())
	limit := in.String()
	known, err := parse(in.View())
	if err != nil {
		return nil
	}
	p := *known
	p.Limit = limit
	p.NameHash = keytable.HashOf(limit)
	p.NeedsBackup, p.Split = in.Bool(), in.Bool()
	p.HasAllowance = in.Bool() && known.HasAllowance
	p.Overshoot = min(natural(in), known.Overshoot)
	return &p
}

// maxParsed bounds the cache of parse. Callers can bring any number of rules, and each takes about 1 KiB.
const maxParsed = 1 << 12

// The cache of parse, which all engines of a process share. So it must not block on a sync.Cond, as xsync.Map does
// while it grows: engines in different bubbles of testing/synctest would deadlock.
var (
	parsed      sync.Map // from Policy.Text to *Policy
	parsedCount atomic.Int64
)

// Costly says that the rule of a record must be parsed before the record can be read.
func (o *Owner) Costly(r *replica.Record) bool {
	_, known := parsed.Load(r.Rule)
	return !known && r.Rule != "" && !kv.IsTable(r.Table)
}

// parse reads Policy.Text. The text does not say how much standing credit nodes get, so the policy assumes the most.
func parse(text string) (*Policy, error) {
	if p, ok := parsed.Load(text); ok {
		return p.(*Policy), nil
	}
	words, encoded, _ := strings.Cut(strings.Clone(text), "\n")
	rule, err := bucket.Parse(words)
	if err != nil {
		return nil, err
	}
	q, err := quota.Decode(encoded)
	if err != nil {
		return nil, err
	}
	if parsedCount.Add(1)%maxParsed == 0 {
		parsed.Clear()
	}
	p := NewPolicy("", q, rule)
	p.parsed = true
	p.HasAllowance = SupportsAllowance(rule)
	p.Overshoot = rule.Limit()
	parsed.Store(p.Text, &p)
	return &p, nil
}
