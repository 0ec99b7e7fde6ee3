package keylist

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/lib/cidr"
	"github.com/jatah-io/jatah/internal/lib/keyscan"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/spec"
)

// A cluster-wide scan merges the first keys after a cursor from each member. The order does not depend on ownership, so
// a listing can continue across membership changes.

const (
	scanTopic = "jatah.keys"
	// maxScans is how many scans a node runs at once. Further requests wait, because a scan reads all keys and
	// competes with decisions for the CPU.
	maxScans = 2
	// maxPageBytes bounds the keys of one page together.
	maxPageBytes = fanout.MaxResponse
	// keepListing is how long a node keeps the names for a next page that nobody asks for.
	keepListing = 10 * time.Second
)

// ScanRequest selects the keys of [Scanner.ScanAll]. Members exchange it, so add new fields at its end.
type ScanRequest struct {
	Limit  string // "": all
	Text   string // a part of the key contains it
	Whole  bool   // the key, or a part of it, is Text
	After  keyscan.Name
	Count  int
	Prefix string // the key begins with it
	Above  int    // see keyscan.Query

	Address bool // the key is an address or a network
}

// Matches reports whether a key meets the conditions Text, Whole, Prefix and Address.
func (q *ScanRequest) Matches(key string) bool {
	if !strings.Contains(key, q.Text) || !strings.HasPrefix(key, q.Prefix) {
		return false
	}
	if q.Address {
		return cidr.Parse(key).IsValid()
	}
	if q.Whole {
		return key == q.Text || slices.Contains(inspect.SplitKey(key), q.Text)
	}
	hasText := func(part string) bool { return strings.Contains(part, q.Text) }
	return q.Text == "" || slices.ContainsFunc(inspect.SplitKey(key), hasText)
}

// ClusterScan is the merged response of all members.
type ClusterScan struct {
	Keys    []keyscan.Key // sorted as in keyscan.Result; none is full
	Last    keyscan.Name  // more keys may follow this name; zero: none do
	Missing []string      // members that did not respond, sorted
	Whole   bool          // an owner has responded for each partition
}

// ScanAll queries each owner once. It waits until all have responded or ctx ends, at most 2 s without a deadline.
func (sc *Scanner) ScanAll(ctx context.Context, q ScanRequest) (s ClusterScan) {
	count := q.Count
	owners := 0
	for _, m := range sc.members.Info().Members {
		owners += min(1, m.Partitions)
	}
	owners = max(1, owners)
	call := sc.parts.Topics.CallStateful
	if sc.isSplit(q.Limit) { // instances count their shares too
		call = sc.parts.Topics.CallAll
	}
	q.Count = min(count, count/owners*5/4+100) // a member's part of the page, and some more for an uneven spread
	owned := map[int]bool{}
	lasts := map[keyscan.Name]bool{}
	for _, r := range call(ctx, scanTopic, wire.Marshal(&q)) {
		var a keyscan.Result
		if r.Err != nil || wire.Unmarshal(r.Body, &a) != nil {
			s.Missing = append(s.Missing, r.Node)
			continue
		}
		s.Keys = append(s.Keys, a.Keys...)
		s.endAt(a.Last)
		lasts[a.Last] = true
		for _, partition := range a.Owned {
			owned[partition] = true
		}
	}
	s.Whole = len(owned) == sc.parts.Engine.Ring().Partitions
	if q.Above == 0 {
		s.merge()
	} else {
		s.Keys = keyscan.SortFullest(s.Keys)
		// The keys that a member has dropped may rank anywhere after its last one.
		if i := slices.IndexFunc(s.Keys, func(k keyscan.Key) bool { return lasts[k.Name] }); i >= 0 {
			s.Keys = s.Keys[:i+1]
		}
	}
	s.truncate(count)
	return s
}

// isSplit reports whether a limit has the mode Split. "" stands for any named limit.
func (sc *Scanner) isSplit(limit string) bool {
	if limit == "" {
		return slices.ContainsFunc(sc.parts.Engine.Limits.Specs(), func(s spec.Spec) bool { return s.Mode == spec.Split })
	}
	s, _ := sc.specOf(limit)
	return s.Mode == spec.Split
}

// endAt notes that the keys after a name are not known. The zero name changes nothing.
func (s *ClusterScan) endAt(name keyscan.Name) {
	earliest := s.Last.Key == "" || name.Compare(s.Last) < 0
	if name.Key != "" && earliest {
		s.Last = name
	}
}

// merge sorts the keys, and adds up their shares. A key that has moved may come from two owners.
func (s *ClusterScan) merge() {
	slices.SortFunc(s.Keys, func(a, b keyscan.Key) int { return a.Name.Compare(b.Name) })
	merged := s.Keys[:0]
	for _, k := range s.Keys {
		if s.Last.Key != "" && k.Name.Compare(s.Last) > 0 {
			break
		}
		if len(merged) == 0 || merged[len(merged)-1].Name != k.Name {
			merged = append(merged, k)
		} else if same := &merged[len(merged)-1]; k.Share {
			same.Used += k.Used
			same.ResetAfter = max(same.ResetAfter, k.ResetAfter)
			for i := range min(len(same.Rates), len(k.Rates)) {
				same.Rates[i].Used += k.Rates[i].Used
				same.Rates[i].ResetAt = max(same.Rates[i].ResetAt, k.Rates[i].ResetAt)
			}
		}
	}
	s.Keys = merged
}

// truncate keeps the first count keys, or fewer if they are long.
func (s *ClusterScan) truncate(count int) {
	bytes := 0
	for i, k := range s.Keys {
		bytes += len(k.Name.Key)
		if i == count || bytes > maxPageBytes {
			s.Keys = s.Keys[:i]
			s.Last = s.Keys[i-1].Name
			return
		}
	}
}

// handleScan sends this node's first keys that match a request.
func (sc *Scanner) handleScan(ctx context.Context, _ string, request []byte) ([]byte, error) {
	var q ScanRequest
	if err := wire.Unmarshal(request, &q); err != nil {
		return nil, fmt.Errorf("malformed request: %w", err)
	}
	if q.Count < 1 || q.Count > inspect.MaxKeys {
		return nil, errors.New("the number of keys is out of range")
	}
	select {
	case sc.scans <- struct{}{}:
		defer func() { <-sc.scans }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	query := keyscan.Query{Limit: q.Limit, After: q.After, Match: q.Matches, Count: q.Count, Above: q.Above,
		Listing: sc.listingFor(q)}
	a, err := sc.parts.Engine.Inventory.Scan(ctx, query)
	if err != nil {
		return nil, err
	}
	response := wire.Marshal(&a)
	for len(response) > fanout.MaxResponse && len(a.Keys) > 1 {
		a.Keys = a.Keys[:len(a.Keys)/2]
		a.Last = a.Keys[len(a.Keys)-1].Name
		response = wire.Marshal(&a)
	}
	return response, nil
}

// A listing is the keyscan.Listing of one request, without its cursor.
type listing struct {
	request ScanRequest
	keyscan.Listing
}

// listingFor returns the Listing for a later page, and nil for a first page, which most searches never get beyond.
//
// A node keeps only the latest Listing. Mode Split gets none, because a key that is in use all the time may get its
// first share at this node during the listing.
func (sc *Scanner) listingFor(q ScanRequest) *keyscan.Listing {
	isFirst := q.After == keyscan.Name{}
	q.After = keyscan.Name{}
	l := sc.listing.Load()
	isSame := l != nil && l.request == q
	if isFirst || sc.isSplit(q.Limit) {
		if isSame {
			sc.listing.CompareAndSwap(l, nil)
		}
		return nil
	}
	if !isSame {
		l = &listing{request: q}
		sc.listing.Store(l)
	}
	sc.dropListing.Reset(keepListing)
	return &l.Listing
}
