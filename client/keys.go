package client

import (
	"context"
	"encoding/json"
	"iter"
	"net/url"
	"strconv"
	"time"
)

// A KeysQuery selects the keys that [Client.Keys] lists.
type KeysQuery struct {
	Limit    string
	Contains string // if set, only keys with this text in one of their parts
	Cursor   string // a KeyPage.Next, to resume an earlier listing
	Count    int    // the page size, up to 10000; 0 means 1000
	Above    int    // if set, one page of the keys that have used at least this percentage of a rate, fullest first
}

// A KeyPage is one page of a listing. Any page may be short or empty.
type KeyPage struct {
	Limit   string     `json:"limit"`
	Keys    []KeyUsage `json:"keys"`
	Next    string     `json:"next"`    // the cursor of the next page; "" on the last
	Missing []string   `json:"missing"` // in split mode, unresponsive members whose shares are not included

	Truncated bool `json:"truncated,omitempty"` // more keys are above the percentage, but none is fuller
}

// KeyUsage describes a key that is not full, in tokens or permits.
type KeyUsage struct {
	Key        Key      `json:"key"`
	KeyQuery   string   `json:"key_query,omitempty"` // the key as a URL query, if it is not valid UTF-8
	Plan       string   `json:"plan,omitempty"`
	Used       int64    `json:"used"`
	Remaining  int64    `json:"remaining"`
	Burst      int64    `json:"burst"`
	ResetAfter Duration `json:"reset_after_ms"` // the time until the key is full; Never while it holds permits

	ResetAt    time.Time   `json:"reset_at,omitzero"`     // when Used is back at 0; zero for permits
	BillingDay int         `json:"billing_day,omitempty"` // 0 unless the key has its own
	Rates      []RateUsage `json:"rates,omitempty"`       // Used, Burst and ResetAt describe the longest one
}

// UnmarshalJSON restores the exact bytes of Key from KeyQuery, since a JSON string cannot carry invalid UTF-8.
func (k *KeyUsage) UnmarshalJSON(data []byte) error {
	type fields KeyUsage // without this method
	if err := json.Unmarshal(data, (*fields)(k)); err != nil {
		return err
	}
	if exact, err := url.ParseQuery(k.KeyQuery); err == nil && exact.Has("key") {
		k.Key = exact["key"]
	}
	return nil
}

// Keys yields the keys of a limit that are not full, fetching each page on demand. A key that is in use during the
// whole listing appears exactly once. An error ends the listing, which can be resumed from the last cursor.
func (c *Client) Keys(ctx context.Context, q KeysQuery) iter.Seq2[KeyPage, error] {
	return func(yield func(KeyPage, error) bool) {
		query := url.Values{"limit": {q.Limit}, "contains": {q.Contains}, "cursor": {q.Cursor}}
		if q.Count != 0 {
			query.Set("count", strconv.Itoa(q.Count))
		}
		if q.Above != 0 {
			query.Set("above", strconv.Itoa(q.Above))
		}
		for {
			var page KeyPage
			err := c.get(ctx, "/v1/keys?"+query.Encode(), "a page of keys", &page)
			if more := yield(page, err); !more || err != nil || page.Next == "" {
				return
			}
			query.Set("cursor", page.Next)
		}
	}
}
