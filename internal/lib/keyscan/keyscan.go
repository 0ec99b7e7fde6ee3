// Package keyscan declares the query and the result of a scan for keys in use, and ranks those keys.
//
// The engine scans one node, and the inspector merges the results of all nodes. Both must use the same order, or a
// page would skip keys. A [Result] travels between nodes, so add new fields only at the end of its structs.
package keyscan

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// Name identifies a key across all limits.
type Name struct{ Limit, Key string }

// Compare orders names by limit, and then by the bytes of the key. No hash is involved, so all processes agree.
func (a Name) Compare(b Name) int {
	if a.Limit == b.Limit {
		return strings.Compare(a.Key, b.Key)
	}
	return strings.Compare(a.Limit, b.Limit)
}

// Query selects the keys for a scan.
type Query struct {
	Limit string                // "": all limits
	After Name                  // exclusive lower bound
	Match func(key string) bool // runs under a lock, and must not retain key
	Count int                   // at least 1
	Above int                   // if positive, select the fullest keys that have used at least this percentage

	// Listing, if not nil, serves the page if it can, and otherwise gets the names of the next pages too.
	Listing *Listing
}

// Key is the usage of one key, in tokens or permits.
type Key struct {
	Name        Name
	Plan        string        // "": the limit's default quota, or an override
	Used, Burst int64         // of the longest rate
	ResetAfter  time.Duration // bucket.Never while permits are held
	Share       bool          // mode Split: Used and ResetAfter are those of this node's share
	Rates       []bucket.Usage

	RequestQuota string // see spec.FormatRequestQuota
}

// Percent returns how much the key has used of its fullest rate, or of its permits.
func (k *Key) Percent() float64 {
	of := func(used, limit int64) float64 { return 100 * float64(used) / float64(max(1, limit)) }
	most := of(k.Used, k.Burst)
	for _, u := range k.Rates {
		most = max(most, of(u.Used, u.Limit))
	}
	return most
}

func fullestFirst(a, b Key) int {
	return cmp.Or(cmp.Compare(b.Percent(), a.Percent()), a.Name.Compare(b.Name))
}

// SortFullest sorts keys by the percentage used, highest first, and removes duplicates.
func SortFullest(keys []Key) []Key {
	slices.SortFunc(keys, fullestFirst)
	seen := make(map[Name]bool, len(keys))
	return slices.DeleteFunc(keys, func(k Key) bool {
		duplicate := seen[k.Name]
		seen[k.Name] = true
		return duplicate
	})
}

// Result is what one node has found.
type Result struct {
	Keys  []Key // sorted by name, or fullest first with Query.Above
	Last  Name  // the last name covered; zero: the scan has reached the end
	Owned []int // the partitions that the scan covers, sorted
}

// Fullest collects keys that are in use. Of more than Count, it keeps the fullest.
type Fullest struct {
	Query
	Keys []Key
	Last Key // emptier keys have been dropped; zero: none
}

// Offer considers a key. It trims only at twice the Count, so that many keys share the cost of one sort.
func (f *Fullest) Offer(k Key) {
	if p := k.Percent(); p <= 0 || p < float64(f.Above) || fullestFirst(k, f.Last) > 0 {
		return
	}
	f.Keys = append(f.Keys, k)
	if len(f.Keys) >= 2*f.Count {
		f.Trim()
	}
}

// Trim sorts the keys, removes duplicates and truncates them to Count.
func (f *Fullest) Trim() {
	f.Keys = SortFullest(f.Keys)
	if len(f.Keys) > f.Count {
		f.Keys = f.Keys[:f.Count]
		f.Last = f.Keys[f.Count-1]
	}
}
