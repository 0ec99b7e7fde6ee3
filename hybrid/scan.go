package hybrid

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/budget"
)

// KeyName identifies a key across all limits.
type KeyName struct{ Limit, Key string }

// Compare orders names by limit, and then by the bytes of the key. No hash is involved, so all processes agree.
func (a KeyName) Compare(b KeyName) int {
	return cmp.Or(strings.Compare(a.Limit, b.Limit), strings.Compare(a.Key, b.Key))
}

// ScanQuery selects the keys for [Engine.Scan].
type ScanQuery struct {
	Limit string                // "": all limits
	After KeyName               // exclusive lower bound
	Match func(key string) bool // runs under a lock, and must not retain key
	Count int                   // at least 1
}

// ScannedKey is the usage of one key, in tokens or permits.
type ScannedKey struct {
	Name        KeyName
	Plan        string // "": the limit's default quota, or an override
	Used, Burst int64
	ResetAfter  time.Duration // bucket.Never while permits are held
	Share       bool          // mode Split: Used and ResetAfter are those of this node's share
	ResetAt     int64         // the end of ResetAfter by the owner's clock; 0: never
	BillingDay  int           // of the key itself; 0: that of its plan or limit
}

// Scanned is the result of [Engine.Scan].
type Scanned struct {
	Keys  []ScannedKey // sorted by name
	Last  KeyName      // the last name covered; zero: the scan has reached the end
	Owned []int        // the partitions that the scan covers, sorted
}

// Scan returns the first keys in use that this node counts, as their owner or in mode Split. It examines q.Count
// matching records and omits keys that have refilled, so it may return fewer. It modifies no key.
//
// Scan takes time proportional to the number of records, but memory proportional only to q.Count. It holds a lock for a
// few hundred records at a time. The only possible error is that of ctx.
func (e *Engine) Scan(ctx context.Context, q ScanQuery) (Scanned, error) {
	first := firstNames{ScanQuery: q}
	covered := make([]bool, e.cfg.Ring.Partitions)
	for partition := range covered {
		covered[partition] = e.owner.Store.Scan(ctx, partition, first.offer, first.trimIfLong)
		e.split.Store.Scan(ctx, partition, first.offer, first.trimIfLong)
	}
	if err := ctx.Err(); err != nil {
		return Scanned{}, err
	}
	first.trim()
	s := Scanned{Last: first.last}
	for _, name := range first.names {
		owned, decides := e.describeKey(e.owner, name)
		if !decides {
			_, partition := e.place(name.Limit, name.Key)
			covered[partition] = false // it may have moved since its names were read
		}
		if owned.Used > 0 {
			s.Keys = append(s.Keys, owned)
		} else if share, _ := e.describeKey(e.split, name); share.Used > 0 {
			s.Keys = append(s.Keys, share)
		}
	}
	for partition, whole := range covered {
		if whole {
			s.Owned = append(s.Owned, partition)
		}
	}
	return s, nil
}

// describeKey returns the usage of a key in one of the two stores. A record from before a mode change has none.
func (e *Engine) describeKey(o *owner.Owner, name KeyName) (k ScannedKey, decides bool) {
	now := e.Now()
	d, decides := o.Describe(now, name.Limit, name.Key)
	if d.Used <= 0 {
		return k, decides
	}
	peek := owner.As[owner.PeekResult](d.Result)
	k = ScannedKey{Name: name, Used: d.Used, Burst: peek.Burst, ResetAfter: d.ResetAfter, Share: o == e.split}
	k.Plan, k.BillingDay = peek.Quota.Plan, peek.Quota.BillingDay
	k.ResetAt = max(0, now+int64(d.ResetAfter))
	l := e.findOrDefault(name.Limit, peek.Quota, name.Key)
	if l == nil {
		return k, decides
	}
	def := l.def.Load()
	if def.Split != k.Share {
		return ScannedKey{}, decides
	}
	if def.Split {
		k.Burst = def.spec.Capacity
	}
	if def.Permits {
		k.ResetAfter, k.ResetAt = bucket.Never, 0
	}
	return k, decides
}

// firstNames collects the Count smallest names that match a query.
type firstNames struct {
	ScanQuery
	names []KeyName
	last  KeyName // later names have been dropped; zero: none
}

// offer considers the name of a record. It copies the key if it keeps it.
func (f *firstNames) offer(table, key string) {
	if f.Limit != "" && table != f.Limit {
		return
	}
	name := KeyName{table, key}
	tooLate := f.last.Key != "" && name.Compare(f.last) > 0
	if tooLate || name.Compare(f.After) <= 0 || !f.Match(key) {
		return
	}
	internal := budget.OfValues(table) || replica.IsInternal(table) || isGuarantee(table)
	if !internal {
		f.names = append(f.names, KeyName{table, strings.Clone(key)})
	}
}

func (f *firstNames) trimIfLong() {
	if len(f.names) >= 2*f.Count {
		f.trim()
	}
}

// trim sorts the names, removes duplicates and truncates them to Count.
func (f *firstNames) trim() {
	slices.SortFunc(f.names, KeyName.Compare)
	f.names = slices.Compact(f.names)
	if len(f.names) > f.Count {
		f.names = f.names[:f.Count]
		f.last = f.names[f.Count-1]
	}
}
