package replicated

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jatah-io/jatah/internal/lib/wire"
)

// A node pushes its writes to the others. To repair missed writes, it also pulls, by descending a two-level Merkle
// tree:
//
//  1. The node sends the checksum of each group of shards, and receives the shard checksums of the groups that differ.
//  2. It fetches the records of the shards that differ, in pages.
//
// Identical registers cost one small packet each way, and one differing record costs 1/4096 of the register.

const (
	groups   = 64 // their checksums fit in the smallest packet
	perGroup = 64
	shards   = groups * perGroup
	pageSize = 1 << 20 // bytes of records in one message, at most

	// pullTimeout bounds one step of a pull.
	pullTimeout = 10 * time.Second
)

// shardSum is the checksum of a non-empty shard.
type shardSum struct {
	Shard int
	Sum   uint64
}

// pullResponse lists the shards of the groups that differ.
type pullResponse struct{ Sums []shardSum }

// pageQuery requests the records of some shards, ordered by shard and name.
type pageQuery struct {
	Shards []int
	After  string // the last name of the previous page
}

// page is the response to a pageQuery.
type page struct {
	Records []byte
	Last    string // the After of the next page; empty on the last page
}

// Remote is the register of another node.
type Remote interface {
	// Sums returns the result of its ServeSums.
	Sums(ctx context.Context, request []byte) ([]byte, error)
	// Page returns the result of its ServePage.
	Page(ctx context.Context, request []byte) ([]byte, error)
}

// Pushes encodes the records of names as messages for [Register.Apply], of at most 1 MiB each.
func (r *Register) Pushes(names []string) (messages [][]byte) {
	for rest := r.recordsOf(names); len(rest) > 0; {
		list := firstPage(rest)
		messages = append(messages, encodeRecords(list))
		rest = rest[len(list):]
	}
	return messages
}

// Apply merges the records of another node, and returns once they are in effect, even if another goroutine merged them
// first. It returns an error if they are malformed, or ErrFull if it had to skip some.
func (r *Register) Apply(records []byte) error {
	list, err := decodeRecords(records)
	if err != nil {
		return err
	}
	r.merging <- struct{}{}
	defer func() { <-r.merging }()
	names, err := r.merge(list)
	if len(names) > 0 && r.changed != nil {
		r.changed(names)
	}
	return err
}

// Diff says where a remote register differs from this one.
type Diff struct {
	from Remote
	sums []shardSum
}

// Compare is the first step of a pull.
func (r *Register) Compare(ctx context.Context, from Remote) (Diff, error) {
	ctx, cancel := context.WithTimeout(ctx, pullTimeout)
	defer cancel()
	ours := r.digest()
	resp, err := from.Sums(ctx, wire.Marshal(ours[:]))
	if err != nil {
		return Diff{}, err
	}
	var got pullResponse
	err = wire.Unmarshal(resp, &got)
	return Diff{from, got.Sums}, err
}

// ServeSums responds to the Compare of another node.
func (r *Register) ServeSums(request []byte) ([]byte, error) {
	var theirs []uint64
	if err := wire.Unmarshal(request, &theirs); err != nil {
		return nil, err
	}
	if len(theirs) != groups {
		return nil, fmt.Errorf("%w: %d register checksums", wire.ErrMalformed, len(theirs))
	}
	return wire.Marshal(pullResponse{r.diffGroups(theirs)}), nil
}

// Fetch is the second step of a pull. It returns the first error of Apply. A node that stops responding is no error,
// because a later pull gets the rest.
func (r *Register) Fetch(ctx context.Context, d Diff) (rejected error) {
	const maxPages = 512 // more than a full register has
	after := ""
	for range maxPages {
		last, err := r.fetchPage(ctx, d, after)
		rejected = cmp.Or(rejected, err)
		if last == "" {
			break
		}
		after = last
	}
	return rejected
}

// fetchPage merges one page, and returns its last name if more pages follow. A node fetches one page at a time and
// compares the checksums again for each, so that concurrent pulls do not transfer the same records.
func (r *Register) fetchPage(ctx context.Context, d Diff, after string) (last string, rejected error) {
	if len(d.sums) == 0 {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, pullTimeout)
	defer cancel()
	r.fetching <- struct{}{}
	defer func() { <-r.fetching }()
	query := pageQuery{Shards: r.diffShards(d.sums), After: after}
	if len(query.Shards) == 0 {
		return "", nil
	}
	var got page
	resp, err := d.from.Page(ctx, wire.Marshal(&query))
	if err != nil || wire.Unmarshal(resp, &got) != nil {
		return "", nil
	}
	return got.Last, r.Apply(got.Records)
}

// ServePage responds to the Fetch of another node.
func (r *Register) ServePage(request []byte) ([]byte, error) {
	var query pageQuery
	if err := wire.Unmarshal(request, &query); err != nil {
		return nil, err
	}
	all := r.find(query)
	list := firstPage(all)
	resp := page{Records: encodeRecords(list)}
	if len(list) < len(all) {
		resp.Last = list[len(list)-1].Name
	}
	return wire.Marshal(&resp), nil
}

// digest returns the checksum of each group of shards.
func (r *Register) digest() (sums [groups]uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for shard, sum := range &r.sums {
		sums[shard/perGroup] += sum
	}
	return sums
}

// diffGroups returns the non-empty shards of the groups whose checksums differ from theirs.
func (r *Register) diffGroups(theirs []uint64) (list []shardSum) {
	ours := r.digest()
	r.mu.Lock()
	defer r.mu.Unlock()
	for shard, sum := range &r.sums {
		if group := shard / perGroup; sum != 0 && ours[group] != theirs[group] {
			list = append(list, shardSum{shard, sum})
		}
	}
	return list
}

// diffShards returns the shards whose checksums differ from theirs.
func (r *Register) diffShards(theirs []shardSum) (list []int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range theirs {
		if isShard(s.Shard) && r.sums[s.Shard] != s.Sum {
			list = append(list, s.Shard)
		}
	}
	return list
}

func isShard(i int) bool { return i >= 0 && i < shards }

// find returns the records that match a query, from its cursor to the end.
func (r *Register) find(query pageQuery) []*record {
	var wanted [shards]bool
	for _, shard := range query.Shards {
		if isShard(shard) {
			wanted[shard] = true
		}
	}
	after := &record{Name: query.After}
	if query.After != "" {
		after.shard = shardOf(query.After)
	}
	r.mu.Lock()
	list := r.matching(func(w *record) bool { return wanted[w.shard] && pageOrder(w, after) > 0 })
	r.mu.Unlock()
	slices.SortFunc(list, pageOrder)
	return list
}

func pageOrder(a, b *record) int {
	if a.shard != b.shard {
		return a.shard - b.shard
	}
	return cmp.Compare(a.Name, b.Name)
}
