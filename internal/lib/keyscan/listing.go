package keyscan

import (
	"slices"
	"sync"
)

// A Listing keeps the names that a scan has found beyond its page, for the next pages of the same query. Records are
// not sorted, so each scan reads all of them, and a scan for each page would take quadratic time.
//
// A key that is first used after the scan is missing from those pages. So whoever asks for a first page must replace
// the Listing. The zero value has no names. Hold the lock while you use it.
type Listing struct {
	sync.Mutex
	After, Last Name   // Names has the names in (After, Last]; a zero Last is the end
	Names       []Name // sorted
	Owned       []int  // the partitions that the scan has covered, sorted
}

// Page returns the first count names after a name, and the last name that the page covers, or zero at the end. ok is
// false if the Listing does not have the whole page.
func (l *Listing) Page(after Name, count int) (names []Name, last Name, ok bool) {
	i, found := slices.BinarySearchFunc(l.Names, after, Name.Compare)
	if found {
		i++
	}
	names, last = l.Names[i:], l.Last
	if len(names) > count {
		names, last = names[:count], names[count-1]
	}
	complete := len(names) == count || l.Last == Name{}
	return names, last, complete && len(l.Names) > 0 && after.Compare(l.After) >= 0
}
