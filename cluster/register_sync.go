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

// A write to the register is pushed to every member at once. A node that has missed it pulls: from new members, and
// from a random one every second. A pull walks down a hash tree of two levels (Merkle, 1987):
//
//  1. The node sends the sum of each group of shards. It gets the sums of all shards in the groups that differ.
//  2. It fetches the records of the shards that differ, in pages.
//
// So equal registers cost one small packet each way, and one different record costs a 4096th of the register.

const (
	groups   = 64 // their sums fit into the smallest packet
	perGroup = 64
	shards   = groups * perGroup
	pageSize = 1 << 20 // bytes of records in one message, at most

	// pullEvery is the least time between two pulls from random members. Jitter adds up to half of it.
	pullEvery = time.Second
	// pullTimeout bounds one step of a pull.
	pullTimeout = 10 * time.Second
	// pullsAtOnce is how many of several new members are asked. Some of them may be dead.
	pullsAtOnce = 3
)

// shardSum is the sum of a shard that has records.
type shardSum struct {
	Shard int
	Sum   uint64
}

// pullAnswer has the shards of the groups that differ.
type pullAnswer struct{ Sums []shardSum }

// pageQuery asks for the records of some shards, in the order of shard and name.
type pageQuery struct {
	Shards []int
	After  string // the last name of the previous page
}

// page answers a pageQuery.
type page struct {
	Records []byte
	Last    string // the After of the next page; empty on the last page
}

// Announce tells all members the register's entries of some names. Call it after a write. It returns when all that
// are still members have the entries. After an error, such as that of ctx, the rest get them with their next pulls.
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

// catchUp gets the register before a newcomer's first request. It waits for the first member that answers within
// pullEvery, until that pull ends.
func (c *Cluster) catchUp(ctx context.Context) {
	from := c.others()
	if len(from) == 0 {
		return
	}
	type answer struct {
		from *peer
		sums []shardSum
	}
	answers := make(chan answer, pullsAtOnce)
	asking, cancel := context.WithTimeout(ctx, pullEvery)
	defer cancel()
	for _, p := range from[:min(pullsAtOnce, len(from))] {
		c.spawn(func() {
			if sums, err := c.askSums(asking, p); err == nil {
				answers <- answer{p, sums}
			}
		})
	}
	select {
	case first := <-answers:
		c.fetch(ctx, first.from, first.sums)
	case <-asking.Done():
	}
}

func (c *Cluster) pullLoop() {
	met := c.others()
	c.pull(met, pullsAtOnce) // catchUp has asked only one of them to the end
	tick := time.NewTicker(pullEvery + rand.N(pullEvery/2))
	defer tick.Stop()
	for {
		select {
		case <-c.newView:
			all := c.others()
			fresh := slices.DeleteFunc(slices.Clone(all), func(p *peer) bool { return slices.Contains(met, p) })
			c.pull(fresh, pullsAtOnce)
			met = all
		case <-tick.C:
			c.pull(c.others(), 1)
		case <-c.ctx.Done():
			return
		}
	}
}

// pull asks the first n of some members, in the background.
func (c *Cluster) pull(from []*peer, n int) {
	for _, p := range from[:min(n, len(from))] {
		c.spawn(func() {
			if sums, err := c.askSums(c.ctx, p); err == nil {
				c.fetch(c.ctx, p, sums)
			}
		})
	}
}

// askSums is the first step of a pull.
func (c *Cluster) askSums(ctx context.Context, p *peer) ([]shardSum, error) {
	ctx, cancel := context.WithTimeout(ctx, pullTimeout)
	defer cancel()
	ours := c.cfg.Register.digest()
	answer, err := c.sendControl(ctx, p, control{Op: opPull, Data: wire.Marshal(ours[:])})
	if err != nil {
		return nil, err
	}
	var got pullAnswer
	err = wire.Unmarshal(answer, &got)
	return got.Sums, err
}

func (c *Cluster) answerPull(question []byte) ([]byte, error) {
	var theirs []uint64
	if err := wire.Unmarshal(question, &theirs); err != nil {
		return nil, err
	}
	if len(theirs) != groups {
		return nil, fmt.Errorf("%w: %d sums of the register", wire.ErrMalformed, len(theirs))
	}
	return wire.Marshal(pullAnswer{c.cfg.Register.sumsOfOtherGroups(theirs)}), nil
}

// fetch is the second step of a pull. After a failure, a later pull gets the rest.
func (c *Cluster) fetch(ctx context.Context, p *peer, theirs []shardSum) {
	const maxPages = 512 // more than the fullest register has
	after := ""
	for range maxPages {
		after = c.fetchPage(ctx, p, theirs, after)
		if after == "" {
			return
		}
	}
}

// fetchPage merges one page, and returns its last name if more pages follow. A node fetches one page at a time, and
// compares the sums anew for each. So pulls from several members do not bring the same records.
func (c *Cluster) fetchPage(ctx context.Context, p *peer, theirs []shardSum, after string) (last string) {
	if len(theirs) == 0 {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, pullTimeout)
	defer cancel()
	c.fetching.lock()
	defer c.fetching.unlock()
	query := pageQuery{Shards: c.cfg.Register.otherShards(theirs), After: after}
	if len(query.Shards) == 0 {
		return ""
	}
	answer, err := c.sendControl(ctx, p, control{Op: opFetch, Data: wire.Marshal(&query)})
	var got page
	if err != nil || wire.Unmarshal(answer, &got) != nil {
		return ""
	}
	c.takeRecords(p, got.Records)
	return got.Last
}

func (c *Cluster) answerFetch(question []byte) ([]byte, error) {
	var query pageQuery
	if err := wire.Unmarshal(question, &query); err != nil {
		return nil, err
	}
	all := c.cfg.Register.find(query)
	list := firstPage(all)
	answer := page{Records: encodeRecords(list)}
	if len(list) < len(all) {
		answer.Last = list[len(list)-1].Name
	}
	return wire.Marshal(&answer), nil
}

// takeRecords returns when the records are in use, even if another goroutine has brought them a moment earlier.
func (c *Cluster) takeRecords(from *peer, records []byte) {
	c.merging.lock()
	defer c.merging.unlock()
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

// digest returns the sum of each group of shards.
func (r *Register) digest() (sums [groups]uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for shard, sum := range &r.sums {
		sums[shard/perGroup] += sum
	}
	return sums
}

// sumsOfOtherGroups lists the shards that have records, in the groups whose sums differ from the given ones.
func (r *Register) sumsOfOtherGroups(theirs []uint64) (list []shardSum) {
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

// otherShards lists the shards whose sums differ from the given ones.
func (r *Register) otherShards(theirs []shardSum) (list []int) {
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

// find lists the records that a query asks for, from its page to the end.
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
