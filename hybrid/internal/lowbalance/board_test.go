package lowbalance

import (
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/budget"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/test/kit/expect"
	"github.com/jatah-io/jatah/test/kit/golden"
	"github.com/jatah-io/jatah/test/kit/liveheap"
)

const (
	hour    = clock.Instant(time.Hour)
	someGap = 1 << 40
)

// usage is that of a key under a window of 1000 tokens, whose step is 10.
func usage(hash uint64, used int64) *Usage {
	return &Usage{Post: Post{used, hour}, Limit: "api", Hash: hash, Gap: someGap, Burst: 1000}
}

// boardWith returns a set whose board has posts for the hashes below keys, as far as they fit.
func boardWith(b *budget.Budget, keys uint64, review Review) *Set {
	s := newSet(b)
	s.Completed(s.start)
	for hash := range keys {
		u := usage(hash, 100)
		u.Review = review
		s.Publish(0, u)
	}
	return s
}

func copyOf(s *Set, b *budget.Budget) *BoardCopy {
	c := NewBoardCopy(b)
	for c.CompleteAt == 0 {
		news := s.News(0, c.Cursor)
		c.Apply(&news, 1, 3)
	}
	return &c
}

// Key 0 has a post of 100 tokens.
func TestWhichChangesArePosted(t *testing.T) {
	soon, late := Review{"k", hour / 2}, Review{"k", 2 * hour}
	for name, c := range map[string]struct {
		keys   uint64
		used   int64
		review Review
		want   int
	}{
		"a token among few keys":         {10, 101, Review{}, 1},
		"less than a step":               {fewPosts, 109, Review{}, 0},
		"a step":                         {fewPosts, 110, Review{}, 1},
		"a refund":                       {fewPosts, 99, Review{}, 1},
		"under review, a little less":    {fewPosts, 96, soon, 0},
		"under review, half a step more": {fewPosts, 105, soon, 1},
		"the post would expire too soon": {fewPosts, 100, late, 1},
	} {
		s, u := boardWith(budget.New(0, 0), c.keys, c.review), usage(0, c.used)
		u.Review = c.review
		cursor := s.board.end
		s.Publish(0, u)
		expect.Equal(t, name, len(s.News(0, cursor).Items), c.want)
	}
}

func TestTheBudgetCoversAndBoundsTheBoard(t *testing.T) {
	const maxBytes, slack = 64 << 20, 64 << 10
	for _, review := range []Review{{}, {strings.Repeat("k", 1024), hour}} {
		b, before := budget.New(0, maxBytes), liveheap.Bytes()
		s := boardWith(b, maxKeys, review)
		expect.InRange(t, "bytes in the budget", b.Bytes(), maxBytes/32, maxBytes/boardParts/3)
		expect.InRange(t, "bytes on the heap", liveheap.Bytes()-before, b.Bytes()/2, b.Bytes()+slack)
		s.ExpirePosts(2 * hour)
		expect.InRange(t, "bytes on the heap afterwards", liveheap.Bytes()-before, -slack, slack)
		expect.Equal(t, "bytes in the budget afterwards", b.Bytes()+s.board.posts.Bytes(), 0)
	}
}

// An instance may have far less memory than its servers, and needs it for its allowances and its fallback.
func TestACopyThatDoesNotFitAdmitsItsGap(t *testing.T) {
	const keys, maxBytes = 20_000, 8 << 20
	s := boardWith(budget.New(0, 0), keys, Review{})
	for size, fits := range map[int64]bool{0: true, maxBytes: false} {
		b := budget.New(0, size)
		c := copyOf(s, b)
		post, known := c.Get(0, someGap, 1)
		expect.Equal(t, "the first key is posted", known && post.Used == 100, true)
		_, known = c.Get(keys-1, someGap, 1)
		expect.Equal(t, "the last key is known", known, fits)
		expect.Equal(t, "the copy is small", b.Bytes() < maxBytes/boardParts, !fits)
		c.Expire(2 * hour)
		_, known = c.Get(keys-1, someGap, 2*hour)
		expect.Equal(t, "all have expired", known && b.Bytes() == 0, true)
	}
}

func TestGoldenOfNews(t *testing.T) {
	want := News{Start: 1, End: 2, Complete: true, Items: []Item{{Hash: 3, Used: 4, ResetAfter: 5 * time.Millisecond}}}
	w := wire.GetWriter()
	want.Write(w)
	golden.Both(t, "news", w.Bytes(), want, func(b []byte) (got News, err error) {
		in := wire.GetReader(b)
		got.Read(in)
		return got, in.Err()
	})
}
