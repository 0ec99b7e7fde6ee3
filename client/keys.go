package client

import (
	"context"
	"iter"
	"net/url"
	"strconv"
	"time"

	"github.com/jatah-io/jatah/internal/web/bodies"
)

// KeysQuery says which keys [Client.Keys] lists.
type KeysQuery struct {
	Limit    string
	Contains string // only keys with this text in one of their parts; "": all
	Cursor   string // KeyPage.Next, to go on with an earlier listing; "": from the start
	Count    int    // the most keys in a page, up to 10000; 0 means 1000
}

// KeyPage is one page of a listing. It may be short or empty before the end.
type KeyPage struct {
	Keys    []KeyUsage
	Next    string   // the cursor of the next page; "": this is the last
	Missing []string // in mode split, the silent members, whose shares the page lacks
}

// KeyUsage is one key that is not full. Amounts are tokens, or permits of a concurrency limit.
type KeyUsage struct {
	Key                    Key    // the exact bytes, also if they are not UTF-8
	Plan                   string // "": the amounts of the limit or of an override
	Used, Remaining, Burst int64
	ResetAfter             time.Duration // until the key is full; Never while it holds permits
}

// Keys yields the keys of a limit that are not full, page by page. It asks for a page when the loop needs it.
// A key that is in use during the whole listing appears exactly once. An error ends the listing. The cursor of the
// last page stays valid, at any node.
func (c *Client) Keys(ctx context.Context, q KeysQuery) iter.Seq2[KeyPage, error] {
	return func(yield func(KeyPage, error) bool) {
		rest := q
		for {
			page, err := c.keyPage(ctx, rest)
			if more := yield(page, err); !more || page.Next == "" {
				return
			}
			rest.Cursor = page.Next
		}
	}
}

func (c *Client) keyPage(ctx context.Context, q KeysQuery) (KeyPage, error) {
	query := url.Values{"limit": {q.Limit}, "contains": {q.Contains}, "cursor": {q.Cursor}}
	if q.Count != 0 {
		query.Set("count", strconv.Itoa(q.Count))
	}
	var b bodies.Keys
	if err := c.get(ctx, "/v1/keys?"+query.Encode(), "a page of keys", &b); err != nil {
		return KeyPage{}, err
	}
	page := KeyPage{Keys: make([]KeyUsage, len(b.Keys)), Next: b.Next, Missing: b.Missing}
	for i, k := range b.Keys {
		page.Keys[i] = KeyUsage{Key: k.Parts(), Plan: k.Plan, Used: k.Used, Remaining: k.Remaining, Burst: k.Burst,
			ResetAfter: wait(k.ResetAfterMS)}
	}
	return page, nil
}
