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
	Above int                   // if positive, select the fullest keys that have used at least this percentage
}

// ScannedKey is the usage of one key, in tokens or permits.
type ScannedKey struct {
	Name        KeyName
	Plan        string        // "": the limit's default quota, or an override
	Used, Burst int64         // of the longest rate
	ResetAfter  time.Duration // bucket.Never while permits are held
	Share       bool          // mode Split: Used and ResetAfter are those of this node's share
	BillingDay  int           // of the key itself; 0: that of its plan or limit
	Rates       []bucket.Usage
}

// percent returns how much the key has used of its fullest rate, or of its permits.
func (k *ScannedKey) percent() float64 {
	of := func(used, limit int64) float64 { return 100 * float64(used) / float64(max(1, limit)) }
	most := of(k.Used, k.Burst)
	for _, u := range k.Rates {
		most = max(most, of(u.Used, u.Limit))
	}
	return most
}

func fullestFirst(a, b ScannedKey) int {
	return cmp.Or(cmp.Compare(b.percent(), a.percent()), a.Name.Compare(b.Name))
}

// SortFullest sorts keys by the percentage used, highest first, and removes duplicates.
func SortFullest(keys []ScannedKey) []ScannedKey {
	slices.SortFunc(keys, fullestFirst)
	seen := make(map[KeyName]bool, len(keys))
	return slices.DeleteFunc(keys, func(k ScannedKey) bool {
		duplicate := seen[k.Name]
		seen[k.Name] = true
		return duplicate
	})
}

// Scanned is the result of [Engine.Scan].
type Scanned struct {
	Keys  []ScannedKey // sorted by name, or fullest first with ScanQuery.Above
	Last  KeyName      // the last name covered; zero: the scan has reached the end
	Owned []int        // the partitions that the scan covers, sorted
}

// Scan returns the first keys in use that this node counts, as their owner or in mode Split. It examines q.Count
// matching records and omits keys that have refilled, so it may return fewer. With q.Above, it examines all matching
// records and returns the q.Count fullest. It modifies no key.
//
// Scan takes time proportional to the number of records, but memory proportional only to q.Count. It holds a lock for a
// few hundred records at a time. The only possible error is that of ctx.
func (e *Engine) Scan(ctx context.Context, q ScanQuery) (Scanned, error) {
	first := firstNames{ScanQuery: q}
	covered := make([]bool, e.cfg.Ring.Partitions)
	found := foundKeys{ScanQuery: q}
	describe := func() {
		for _, name := range first.names {
			k, decides := e.describeKey(e.owner, name)
			if !decides {
				_, partition := e.place(name.Limit, name.Key)
				covered[partition] = false // it may have moved since its names were read
			}
			if k.percent() == 0 {
				k, _ = e.describeKey(e.split, name)
			}
			found.offer(k)
		}
		first.names = first.names[:0]
	}
	pause := first.trimIfLong
	if q.Above > 0 { // a name does not tell the key's rank
		pause = describe
	}
	for partition := range covered {
		covered[partition] = true
		if !e.owner.Store.Scan(ctx, partition, first.offer, pause) {
			covered[partition] = false
		}
		e.split.Store.Scan(ctx, partition, first.offer, pause)
	}
	if err := ctx.Err(); err != nil {
		return Scanned{}, err
	}
	if q.Above > 0 {
		found.trim()
	} else {
		first.trim()
		describe()
	}
	s := Scanned{Keys: found.keys, Last: cmp.Or(first.last, found.last.Name)}
	for partition, whole := range covered {
		if whole {
			s.Owned = append(s.Owned, partition)
		}
	}
	return s, nil
}

// describeKey returns the usage of a key in one of the two stores. A record from before a mode change has none.
func (e *Engine) describeKey(o *owner.Owner, name KeyName) (k ScannedKey, decides bool) {
	d, decides := o.Describe(e.Now(), name.Limit, name.Key)
	peek := owner.As[owner.PeekResult](d.Result)
	k = ScannedKey{Name: name, Plan: peek.Quota.Plan, Used: d.Used, Burst: peek.Burst, ResetAfter: d.ResetAfter,
		Share: o == e.split, BillingDay: peek.Quota.BillingDay, Rates: peek.Rates}
	if len(k.Rates) > 0 {
		longest := bucket.Longest(k.Rates)
		k.Used, k.Burst = longest.Used, longest.Limit
	}
	l := e.findOrDefault(name.Limit, peek.Quota, name.Key)
	if l == nil {
		return k, decides
	}
	def := l.def.Load()
	if def.Split != k.Share {
		return ScannedKey{}, decides
	}
	if def.Permits {
		k.ResetAfter = bucket.Never
		if def.Split {
			k.Burst = def.spec.Capacity
		}
	}
	return k, decides
}

// foundKeys collects keys that are in use. Of more than Count, it keeps the fullest.
type foundKeys struct {
	ScanQuery
	keys []ScannedKey
	last ScannedKey // emptier keys have been dropped; zero: none
}

func (f *foundKeys) offer(k ScannedKey) {
	if p := k.percent(); p <= 0 || p < float64(f.Above) || fullestFirst(k, f.last) > 0 {
		return
	}
	f.keys = append(f.keys, k)
	if len(f.keys) >= 2*f.Count {
		f.trim()
	}
}

func (f *foundKeys) trim() {
	f.keys = SortFullest(f.keys)
	if len(f.keys) > f.Count {
		f.keys = f.keys[:f.Count]
		f.last = f.keys[f.Count-1]
	}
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
