package lowbalance

import (
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/jatah-io/jatah/internal/lib/budget"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/wire"
)

// The board has the balances of an owner's slow quotas, so that a holder can report the balance of a key that it has
// never seen. No decision depends on it. It therefore has a log of its own, and a holder that falls behind on the board
// keeps its session.

const (
	// A balance is posted when it has changed by 1/Steps of the burst. While the board has fewer than fewPosts keys,
	// each change is posted, because that costs little.
	Steps, fewPosts = 100, 256
	// maxPosts bounds the posts in one reply.
	maxPosts = 1000
	// maxReviews bounds the work of a tick.
	maxReviews = 4000
	// gapSlack keeps a gap from being posted again for each key that does not fit.
	gapSlack = 10 * time.Second
	// The bytes that a post counts in the memory budget, on the board and in a copy.
	ownerPostSize, copyPostSize = 160, 64
)

// Post is the usage of a key. A key without a post has used less than a step, unless its limit has a gap.
type Post struct {
	Used   int64         // the tokens that the key lacked
	FullAt clock.Instant // when it will have them back
}

// Usage is what an owner knows about a key that it has just changed.
type Usage struct {
	Post
	Limit     string
	Hash      uint64
	Gap       uint64 // the hash of the limit's empty key, whose post says that some keys have not fitted
	Burst     int64
	PerSecond float64 // 0 if the tokens do not refill steadily
	Review
}

// Review names a key whose tokens return in a way that its post does not tell, as under a sliding window. The owner
// publishes it again when they have returned. The zero value asks for no review.
type Review struct {
	Key string
	At  clock.Instant
}

// Due is a key to publish again.
type Due struct{ Limit, Key string }

// usedAt returns what a holder concludes from a post at a later time.
func (p Post) usedAt(now clock.Instant, perSecond float64) int64 {
	left := p.FullAt.Sub(now)
	switch {
	case left <= 0:
		return 0
	case perSecond > 0:
		return min(p.Used, int64(left.Seconds()*perSecond+1-1e-6))
	}
	return p.Used
}

type board struct {
	posts      keyMap[posted]
	perLimit   map[string]int
	log        []logged // by position; only the last entry of a key counts
	start, end Position
	gapUntil   clock.Instant // not even a gap has fitted, so no copy is complete until then
	scannedAt  clock.Instant
}

type posted struct {
	Post
	limit  string
	review Review
	at     Position
	keep   clock.Instant // by then, this post and all that it has replaced have expired
}

type logged struct {
	hash uint64
	at   Position
}

func (b *board) clear() {
	b.posts.Clear()
	b.perLimit, b.log, b.gapUntil = map[string]int{}, nil, 0
	b.end++
	b.start = b.end
}

// Publish posts the usage of a key, unless the holders can tell it to within a step already.
func (s *Set) Publish(now clock.Instant, u *Usage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b, step := &s.board, max(1, u.Burst/Steps)
	if b.posts.len() < min(fewPosts, s.capacity()/2) {
		step = 1
	}
	old, found := b.posts.byHash[u.Hash]
	if off := u.Used - old.usedAt(now, u.PerSecond); max(off, -off) < step {
		if old.review.At != u.At && old.review.Key != "" {
			old.review.At = u.At
			b.posts.put(u.Hash, old)
		}
		return
	}
	// As in the memory budget, a flood under one limit leaves room for the others.
	free := s.capacity() - b.posts.len()
	fits := b.perLimit[u.Limit] < budget.Ratio*free && !s.cfg.Budget.Tight()
	gap, hasGap := b.posts.byHash[u.Gap]
	switch {
	case found || fits:
		b.put(u.Limit, u.Hash, u.Post, Review{strings.Clone(u.Key), u.At})
	case gap.FullAt >= u.FullAt:
	case hasGap || free > 0:
		b.put(u.Limit, u.Gap, Post{Used: 1, FullAt: u.FullAt.Add(gapSlack)}, Review{})
	default:
		b.gapUntil = max(b.gapUntil, u.FullAt)
	}
}

func (b *board) put(limit string, hash uint64, p Post, r Review) {
	old, found := b.posts.byHash[hash]
	if !found {
		old.limit = limit
		b.perLimit[limit]++
	}
	b.end++
	b.posts.put(hash, posted{Post: p, limit: old.limit, review: r, at: b.end, keep: max(old.keep, p.FullAt)})
	b.log = append(b.log, logged{hash, b.end})
}

// ExpirePosts removes the posts that have expired, and returns the keys whose review is due. A removal needs no
// message, because the post expires in the copies too.
func (s *Set) ExpirePosts(now clock.Instant) (due []Due) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := &s.board
	if now < b.scannedAt.Add(time.Duration(b.posts.len())*4*scanPause) {
		return nil
	}
	b.scannedAt = now
	b.log = slices.DeleteFunc(b.log, func(l logged) bool {
		p := b.posts.byHash[l.hash]
		if p.at == l.at && p.keep <= now {
			b.posts.remove(l.hash)
			if b.perLimit[p.limit]--; b.perLimit[p.limit] == 0 {
				delete(b.perLimit, p.limit)
			}
		}
		live := p.at == l.at && p.keep > now
		if live && p.review.At != 0 && p.review.At <= now && len(due) < maxReviews {
			due = append(due, Due{p.limit, p.review.Key})
		}
		return !live
	})
	return due
}

// News advances a copy of a board. The zero value changes nothing, and is what an older owner sends.
type News struct {
	Start, End Position // of the board's last restart, and of the last post that Items accounts for
	Complete   bool     // the board has no later post
	Items      []Item
}

// Item is a post on its way to a holder.
type Item struct {
	Hash       uint64
	Used       int64
	ResetAfter time.Duration
}

// News returns the posts after a holder's cursor.
func (s *Set) News(now clock.Instant, cursor Position) News {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := &s.board
	n := News{Start: b.start, End: b.end, Complete: s.Complete() && now >= b.gapUntil}
	for _, l := range b.log[sort.Search(len(b.log), func(i int) bool { return b.log[i].at > cursor }):] {
		if len(n.Items) == maxPosts {
			n.End, n.Complete = l.at-1, false
			break
		}
		if p := b.posts.byHash[l.hash]; p.at == l.at {
			n.Items = append(n.Items, Item{l.hash, p.Used, max(0, p.FullAt.Sub(now))})
		}
	}
	return n
}

// Write encodes the news. Times are in milliseconds, which saves four bytes for each post.
func (n *News) Write(w *wire.Writer) {
	defer w.End(w.Begin())
	w.Uint(uint64(n.Start))
	w.Uint(uint64(n.End))
	w.Bool(n.Complete)
	w.Array(len(n.Items))
	for _, item := range n.Items {
		w.Uint(item.Hash)
		w.Int(item.Used)
		w.Int(item.ResetAfter.Milliseconds())
	}
}

// Read decodes what Write encoded.
func (n *News) Read(in *wire.Reader) {
	defer in.End(in.Begin())
	*n = News{Start: Position(in.Uint()), End: Position(in.Uint()), Complete: in.Bool()}
	for range in.Array() {
		n.Items = append(n.Items, Item{in.Uint(), max(0, in.Int()), time.Duration(in.Int()) * time.Millisecond})
	}
}

// BoardCopy is a holder's copy of one owner's board. It is not safe for concurrent use. Call Clear before discarding
// it.
type BoardCopy struct {
	keyMap[Post]
	Cursor     Position
	CompleteAt clock.Instant // when the last request was sent, if its reply has completed the copy; otherwise 0
	start      Position
	scannedAt  clock.Instant
}

// NewBoardCopy returns an empty copy that counts its posts in b.
func NewBoardCopy(b *budget.Budget) BoardCopy {
	return BoardCopy{keyMap: keyMap[Post]{keySize: copyPostSize, budget: b}}
}

// Apply adds the reply to a request that was sent at the given time. A holder has only one such request in flight.
func (c *BoardCopy) Apply(n *News, sent clock.Instant) {
	if n.Start != c.start {
		c.Clear()
	}
	c.start, c.Cursor, c.CompleteAt = n.Start, n.End, 0
	if n.Complete {
		c.CompleteAt = sent
	}
	for _, item := range n.Items {
		c.put(item.Hash, Post{item.Used, sent.Add(item.ResetAfter)})
	}
}

// Get returns the post of a key, if it has one that has not expired.
func (c *BoardCopy) Get(hash uint64, now clock.Instant) (p Post, found bool) {
	if p = c.byHash[hash]; now >= p.FullAt {
		return Post{}, false
	}
	return p, true
}

// Expire removes the posts that have expired.
func (c *BoardCopy) Expire(now clock.Instant) {
	if now < c.scannedAt.Add(time.Duration(c.len())*4*scanPause) {
		return
	}
	c.scannedAt = now
	var expired []uint64
	for hash, p := range c.byHash {
		if p.FullAt <= now {
			expired = append(expired, hash)
		}
	}
	for _, hash := range expired {
		c.remove(hash)
	}
}
