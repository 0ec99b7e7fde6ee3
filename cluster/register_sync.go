package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/jatah-io/jatah/internal/wire"
)

// A write to the register is pushed to every member immediately. To repair missed writes, each node also pulls from new
// members, and from a random one every second. A pull descends a two-level Merkle tree:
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

	// pullInterval is the time between two pulls from random members, plus up to 50% jitter.
	pullInterval = time.Second
	// pullTimeout bounds one step of a pull.
	pullTimeout = 10 * time.Second
	// pullFanout is how many new members are pulled from at once, since some of them may be dead.
	pullFanout = 3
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

// Announce pushes the register's entries for names to all members. Call it after a write. It returns once every node
// that is still a member has them. After an error, the remaining members get them with their next pull.
func (c *Cluster) Announce(ctx context.Context, names ...string) error {
	var pushes []control
	for rest := c.cfg.Register.recordsOf(names); len(rest) > 0; {
		list := firstPage(rest)
		pushes = append(pushes, control{Op: opPush, Data: encodeRecords(list)})
		rest = rest[len(list):]
	}
	if err := c.sendControlAll(ctx, c.others(), pushes...); err != nil {
		return fmt.Errorf("jatah: not all members have received the change yet: %w", err)
	}
	return nil
}

// others lists the other members in random order.
func (c *Cluster) others() []*peer {
	all := slices.Collect(maps.Values(c.snap.Load().byName))
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// catchUp fetches the register before a joining node serves its first request. It completes a pull from the first
// member that responds within pullInterval.
func (c *Cluster) catchUp(ctx context.Context) {
	from := c.others()
	// Prefer stateful members, which are less likely to have just been killed.
	stateful := 0
	for i, p := range from {
		if !p.stateless {
			from[i], from[stateful] = from[stateful], p
			stateful++
		}
	}
	if len(from) == 0 {
		return
	}
	type resp struct {
		from *peer
		sums []shardSum
	}
	responses := make(chan resp, pullFanout)
	pullCtx, cancel := context.WithTimeout(ctx, pullInterval)
	defer cancel()
	for _, p := range from[:min(pullFanout, len(from))] {
		c.spawn(func() {
			if sums, err := c.requestSums(pullCtx, p); err == nil {
				responses <- resp{p, sums}
			}
		})
	}
	select {
	case first := <-responses:
		c.fetch(ctx, first.from, first.sums)
	case <-pullCtx.Done():
	}
}

func (c *Cluster) pullLoop() {
	met := c.snap.Load().byName
	c.pull(c.others(), pullFanout) // catchUp completed a pull from only one of them
	tick := time.NewTicker(pullInterval + rand.N(pullInterval/2))
	defer tick.Stop()
	for {
		select {
		case <-c.newView:
			all := c.snap.Load().byName
			var fresh []*peer
			for name, p := range all { // The order of a map is random enough.
				bothStateless := c.cfg.Stateless && p.stateless // or hundreds would pull from each one that joins
				if met[name] != p && !bothStateless {
					fresh = append(fresh, p)
				}
			}
			c.pull(fresh, pullFanout)
			met = all
		case <-tick.C:
			c.pull(c.others(), 1)
		case <-c.ctx.Done():
			return
		}
	}
}

// pull pulls from the first n of the given members, in the background.
func (c *Cluster) pull(from []*peer, n int) {
	for _, p := range from[:min(n, len(from))] {
		c.spawn(func() {
			if sums, err := c.requestSums(c.ctx, p); err == nil {
				c.fetch(c.ctx, p, sums)
			}
		})
	}
}

// requestSums is the first step of a pull.
func (c *Cluster) requestSums(ctx context.Context, p *peer) ([]shardSum, error) {
	ctx, cancel := context.WithTimeout(ctx, pullTimeout)
	defer cancel()
	ours := c.cfg.Register.digest()
	resp, err := c.sendControl(ctx, p, control{Op: opPull, Data: wire.Marshal(ours[:])})
	if err != nil {
		return nil, err
	}
	var got pullResponse
	err = wire.Unmarshal(resp, &got)
	return got.Sums, err
}

func (c *Cluster) handlePull(request []byte) ([]byte, error) {
	var theirs []uint64
	if err := wire.Unmarshal(request, &theirs); err != nil {
		return nil, err
	}
	if len(theirs) != groups {
		return nil, fmt.Errorf("%w: %d register checksums", wire.ErrMalformed, len(theirs))
	}
	return wire.Marshal(pullResponse{c.cfg.Register.diffGroups(theirs)}), nil
}

// fetch is the second step of a pull. After a failure, a later pull gets the rest.
func (c *Cluster) fetch(ctx context.Context, p *peer, theirs []shardSum) {
	const maxPages = 512 // more than a full register has
	after := ""
	for range maxPages {
		after = c.fetchPage(ctx, p, theirs, after)
		if after == "" {
			return
		}
	}
}

// fetchPage merges one page, and returns its last name if more pages follow. A node fetches one page at a time and
// compares the checksums again for each, so that concurrent pulls do not transfer the same records.
func (c *Cluster) fetchPage(ctx context.Context, p *peer, theirs []shardSum, after string) (last string) {
	if len(theirs) == 0 {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, pullTimeout)
	defer cancel()
	c.fetchMu.lock()
	defer c.fetchMu.unlock()
	query := pageQuery{Shards: c.cfg.Register.diffShards(theirs), After: after}
	if len(query.Shards) == 0 {
		return ""
	}
	resp, err := c.sendControl(ctx, p, control{Op: opFetch, Data: wire.Marshal(&query)})
	var got page
	if err != nil || wire.Unmarshal(resp, &got) != nil {
		return ""
	}
	c.applyRecords(p, got.Records)
	return got.Last
}

func (c *Cluster) handleFetch(request []byte) ([]byte, error) {
	var query pageQuery
	if err := wire.Unmarshal(request, &query); err != nil {
		return nil, err
	}
	all := c.cfg.Register.find(query)
	list := firstPage(all)
	resp := page{Records: encodeRecords(list)}
	if len(list) < len(all) {
		resp.Last = list[len(list)-1].Name
	}
	return wire.Marshal(&resp), nil
}

// applyRecords merges records and returns once they are in effect, even if another goroutine merged them first.
func (c *Cluster) applyRecords(from *peer, records []byte) {
	c.mergeMu.lock()
	defer c.mergeMu.unlock()
	r := c.cfg.Register
	var names []string
	list, err := decodeRecords(records)
	if err == nil {
		names, err = r.merge(list)
	}
	if err != nil {
		c.counters.dropMalformed.Add(1)
		c.mu.Lock()
		c.warn("register "+from.name, "cluster: entries of the register were rejected", "from", from.name, "error", err)
		c.mu.Unlock()
	}
	if len(names) > 0 && r.changed != nil {
		r.changed(names)
	}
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
