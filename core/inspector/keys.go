package inspector

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/display"
	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/lib/cidr"
	"github.com/jatah-io/jatah/internal/lib/keyscan"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/nodeerr"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/model"
)

// To list the keys in use, each owner scans its own keys, and the node that was asked merges the results into a page.

const (
	// keysTimeout bounds Keys where its context has no deadline.
	keysTimeout = 10 * time.Second
	// roundTimeout bounds one round of requests. The next round may no longer need a member that is unresponsive.
	roundTimeout = 3 * time.Second
	// keysRetryDelay is the delay before Keys retries while partitions are moving.
	keysRetryDelay = 200 * time.Millisecond
)

// Keys implements [inspect.Node].
func (in *Inspector) Keys(ctx context.Context, q inspect.KeysQuery) (inspect.KeyPage, error) {
	def, known := in.specOf(q.Limit)
	if !known {
		return inspect.KeyPage{}, fmt.Errorf("%w: %q", hybrid.ErrUnknownLimit, q.Limit)
	}
	if q.Above > 0 && def.Mode == model.Split {
		return inspect.KeyPage{}, nodeerr.Explain(hybrid.ErrInvalid, "in split mode no node knows a key's total usage; "+
			"list all keys")
	}
	q.Limit = def.Name
	request, err := requestOf(q)
	if err != nil {
		return inspect.KeyPage{}, err
	}
	s, err := in.scanWhole(ctx, request)
	if err != nil {
		return inspect.KeyPage{}, err
	}
	page := inspect.KeyPage{Keys: slices.Grow([]inspect.KeyUsage(nil), len(s.Keys))}
	if def.Mode == model.Split {
		page.Missing = s.Missing
	}
	if q.Above > 0 {
		page.Truncated = s.Last.Key != ""
	} else if s.Last.Key != "" {
		page.Next = cursorAfter(s.Last)
	}
	for _, k := range s.Keys {
		left := k.Burst - k.Used
		for _, u := range k.Rates {
			left = min(left, u.Limit-u.Used)
		}
		page.Keys = append(page.Keys, inspect.KeyUsage{Key: k.Name.Key, Plan: k.Plan, Used: k.Used,
			Remaining: max(0, left), Burst: k.Burst, ResetAfter: k.ResetAfter, ResetAt: bucket.Longest(k.Rates).ResetTime(),
			Rates: hybrid.RateUsages[inspect.RateUsage](k.Rates), RequestQuota: k.RequestQuota})
	}
	return page, nil
}

// specOf returns the definition of a named or an inline limit. The caller must not change it.
func (in *Inspector) specOf(limit string) (def *spec.Spec, known bool) {
	if l, defined := in.parts.Engine.Limits.Lookup(limit); defined {
		return l.Current(), limit != hybrid.InlineLimits
	}
	inline, err := spec.Parse(limit)
	return &inline, err == nil
}

// scanWhole retries scanAll until the owners of all partitions have responded.
func (in *Inspector) scanWhole(ctx context.Context, q scanRequest) (clusterScan, error) {
	ctx, cancel := fanout.WithDefaultTimeout(ctx, keysTimeout)
	defer cancel()
	timeout := roundTimeout
	if q.Above > 0 { // the owners decode every record, and another round would start over
		timeout = keysTimeout
	}
	for !in.parts.Leaving.Load() {
		round, cancel := context.WithTimeout(ctx, timeout)
		s := in.scanAll(round, q)
		cancel()
		if s.Whole {
			return s, nil
		}
		if !chans.Sleep(ctx.Done(), keysRetryDelay) {
			why := "keys are moving"
			if in.Info().Lease == 0 {
				why = "no leader responds"
			}
			return s, nodeerr.Explain(hybrid.ErrNoAnswer, "the owners of some keys are unreachable (%s); "+
				"retry the same page", cmp.Or(display.List(s.Missing), why))
		}
	}
	return clusterScan{}, hybrid.ErrClosed
}

// requestOf validates the query and converts it.
func requestOf(q inspect.KeysQuery) (scanRequest, error) {
	if q.Count < 0 || q.Count > inspect.MaxKeys {
		return scanRequest{}, nodeerr.Explain(hybrid.ErrInvalid, "a page of %d keys; ask for 1 to %d",
			q.Count, inspect.MaxKeys)
	}
	if q.Above < 0 {
		return scanRequest{}, nodeerr.Explain(hybrid.ErrInvalid, "the percentage %d is negative", q.Above)
	}
	if q.Above > 0 && q.Cursor != "" {
		return scanRequest{}, nodeerr.Explain(hybrid.ErrInvalid, "the fullest keys come in one page; leave the cursor out")
	}
	if len(q.Contains) > spec.MaxKey {
		return scanRequest{}, nodeerr.Explain(hybrid.ErrKeyTooLong, "no key can contain more than %d bytes", spec.MaxKey)
	}
	after, ok := readCursor(q.Limit, q.Cursor)
	if !ok {
		return scanRequest{}, nodeerr.Explain(nodeerr.ErrCursor, "the cursor is not from a page of this limit; "+
			"pass it unchanged, or omit it to start over")
	}
	return scanRequest{Limit: q.Limit, Text: q.Contains, After: after, Above: q.Above,
		Count: cmp.Or(q.Count, inspect.DefaultKeys)}, nil
}

// cursorAfter returns the cursor of the page that begins after a key: a checksum of the name, followed by the key. The
// checksum detects corruption. It needs no secret, because a forged cursor reveals nothing that a listing would not.
func cursorAfter(name keyscan.Name) string {
	sum := crc32.ChecksumIEEE([]byte(name.Limit + "\n" + name.Key))
	b := binary.BigEndian.AppendUint32(nil, sum)
	return base64.RawURLEncoding.EncodeToString(append(b, name.Key...))
}

func readCursor(limit, cursor string) (after keyscan.Name, ok bool) {
	if cursor == "" {
		return after, true
	}
	b, err := base64.RawURLEncoding.DecodeString(cursor)
	if err != nil || len(b) <= crc32.Size || len(b) > crc32.Size+spec.MaxKey {
		return after, false
	}
	after = keyscan.Name{Limit: limit, Key: string(b[crc32.Size:])}
	return after, cursorAfter(after) == cursor
}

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

// scanRequest selects the keys of [Inspector.scanAll]. Members exchange it, so add new fields at its end.
type scanRequest struct {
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
func (q *scanRequest) Matches(key string) bool {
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

// clusterScan is the merged response of all members.
type clusterScan struct {
	Keys    []keyscan.Key // sorted as in keyscan.Result; none is full
	Last    keyscan.Name  // more keys may follow this name; zero: none do
	Missing []string      // members that did not respond, sorted
	Whole   bool          // an owner has responded for each partition
}

// scanAll queries each owner once. It waits until all have responded or ctx ends, at most 2 s without a deadline.
func (in *Inspector) scanAll(ctx context.Context, q scanRequest) (s clusterScan) {
	count := q.Count
	owners := 0
	for _, m := range in.Info().Members {
		owners += min(1, m.Partitions)
	}
	owners = max(1, owners)
	call := in.parts.Topics.CallStateful
	if in.isSplit(q.Limit) { // instances count their shares too
		call = in.parts.Topics.CallAll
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
	s.Whole = len(owned) == in.parts.Engine.Ring().Partitions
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
func (in *Inspector) isSplit(limit string) bool {
	if limit == "" {
		return slices.ContainsFunc(in.parts.Engine.Limits.Specs(), func(s spec.Spec) bool { return s.Mode == model.Split })
	}
	s, _ := in.specOf(limit)
	return s.Mode == model.Split
}

// endAt notes that the keys after a name are not known. The zero name changes nothing.
func (s *clusterScan) endAt(name keyscan.Name) {
	earliest := s.Last.Key == "" || name.Compare(s.Last) < 0
	if name.Key != "" && earliest {
		s.Last = name
	}
}

// merge sorts the keys, and adds up their shares. A key that has moved may come from two owners.
func (s *clusterScan) merge() {
	sortFunc(s.Keys, func(a, b keyscan.Key) int { return a.Name.Compare(b.Name) })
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
func (s *clusterScan) truncate(count int) {
	count = min(count, fitting(s.Keys, maxPageBytes, func(k keyscan.Key) int { return len(k.Name.Key) }))
	if count < len(s.Keys) {
		s.Keys = s.Keys[:count]
		s.Last = s.Keys[count-1].Name
	}
}

// handleScan sends this node's first keys that match a request.
func (in *Inspector) handleScan(ctx context.Context, _ string, request []byte) ([]byte, error) {
	var q scanRequest
	if err := wire.Unmarshal(request, &q); err != nil {
		return nil, fmt.Errorf("malformed request: %w", err)
	}
	if q.Count < 1 || q.Count > inspect.MaxKeys {
		return nil, errors.New("the number of keys is out of range")
	}
	select {
	case in.scans <- struct{}{}:
		defer func() { <-in.scans }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	query := keyscan.Query{Limit: q.Limit, After: q.After, Match: q.Matches, Count: q.Count, Above: q.Above,
		Listing: in.listingFor(q)}
	a, err := in.parts.Engine.Inventory.Scan(ctx, query)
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
	request scanRequest
	keyscan.Listing
}

// listingFor returns the Listing for a later page, and nil for a first page, which most searches never get beyond.
//
// A node keeps only the latest Listing. Mode Split gets none, because a key that is in use all the time may get its
// first share at this node during the listing.
func (in *Inspector) listingFor(q scanRequest) *keyscan.Listing {
	isFirst := q.After == keyscan.Name{}
	q.After = keyscan.Name{}
	l := in.listing.Load()
	isSame := l != nil && l.request == q
	if isFirst || in.isSplit(q.Limit) {
		if isSame {
			in.listing.CompareAndSwap(l, nil)
		}
		return nil
	}
	if !isSame {
		l = &listing{request: q}
		in.listing.Store(l)
	}
	in.dropListing.Reset(keepListing)
	return &l.Listing
}
