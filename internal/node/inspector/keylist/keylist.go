// Package keylist lists the keys that are in use anywhere in the cluster. Each owner scans its own keys, and the node
// that was asked merges the results into a page.
package keylist

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lib/keyscan"
	"github.com/jatah-io/jatah/internal/node/core"
	"github.com/jatah-io/jatah/internal/node/inspector/display"
	"github.com/jatah-io/jatah/internal/node/inspector/members"
	"github.com/jatah-io/jatah/internal/node/nodeerr"
	"github.com/jatah-io/jatah/internal/spec"
)

// The default and the largest KeysQuery.Count.
const (
	DefaultKeys = 1000
	MaxKeys     = 10000
)

const (
	// keysTimeout bounds Keys where its context has no deadline.
	keysTimeout = 10 * time.Second
	// roundTimeout bounds one round of requests. The next round may no longer need a member that is unresponsive.
	roundTimeout = 3 * time.Second
	// keysRetryDelay is the delay before Keys retries while partitions are moving.
	keysRetryDelay = 200 * time.Millisecond
)

// Scanner lists the keys of a node's cluster. It is safe for concurrent use.
type Scanner struct {
	core    *core.Node
	members *members.Directory
	scans   chan struct{} // a semaphore for the scans of this node's keys
}

// New creates the scanner of a node, and serves the requests of other members for the node's keys.
func New(c *core.Node, m *members.Directory) *Scanner {
	sc := &Scanner{core: c, members: m, scans: make(chan struct{}, maxScans)}
	c.Topics.Handle(scanTopic, sc.handleScan)
	return sc
}

// KeysQuery selects one page of [Scanner.Keys].
type KeysQuery struct {
	Limit    string // a name, or a definition such as 100/min
	Contains string // only keys with this text in one of their parts; "": all
	Cursor   string // KeyPage.Next of the page before, from any node; "": the first page
	Count    int    // the page size, up to MaxKeys; 0 means DefaultKeys

	// Above, if positive, selects the keys that have used at least this percentage of any rate of their own quota.
	// They come in a single page, fullest first. It is invalid with a Cursor, and in split mode.
	Above int
}

// KeyPage is the result of [Scanner.Keys]. A page may be short or empty before the end.
type KeyPage struct {
	Keys      []KeyUsage // sorted by the bytes of the key, unless KeysQuery.Above is set
	Truncated bool       // more keys are above the percentage, but none is fuller than those listed
	Next      string     // the cursor of the next page; "": this is the last
	Missing   []string   // in split mode, the unresponsive stateful members whose shares are missing; sorted
}

// KeyUsage describes a key that is in use. The numbers are tokens, or permits of a concurrency limit.
// Used, Burst and ResetAt describe the rate with the longest period, while Remaining is what all rates allow now.
type KeyUsage struct {
	Key        string // see inspect.SplitKey
	Plan       string // empty if the quota of the limit or of an override applies
	Used       int64  // exceeds Burst if the key is in debt
	Remaining  int64
	Burst      int64
	ResetAfter time.Duration      // until the key is full; jatah.Never while it holds permits
	ResetAt    time.Time          // when Used is back at 0, in UTC; zero for permits
	Rates      []hybrid.RateUsage // nil for permits
}

// Keys lists the keys of a limit that are in use anywhere in the cluster. A key that stays in use throughout a listing
// appears exactly once, even if the membership changes. Usage from allowances and grants appears after the next sync.
// In split mode, Used is the sum over all members.
//
// Each page costs every owner a scan of all its keys, so prefer large pages.
//
// Keys waits for unresponsive owners until ctx ends, or for 10 s if it has no deadline. It then returns
// jatah.ErrNoAnswer, and you can retry with the same cursor. Other errors are jatah.ErrUnknownLimit,
// jatah.ErrInvalid and jatah.ErrClosed.
func (sc *Scanner) Keys(ctx context.Context, q KeysQuery) (KeyPage, error) {
	def, known := sc.specOf(q.Limit)
	if !known {
		return KeyPage{}, fmt.Errorf("%w: %q", nodeerr.ErrUnknownLimit, q.Limit)
	}
	if q.Above > 0 && def.Mode == spec.Split {
		return KeyPage{}, nodeerr.Explain(hybrid.ErrInvalid, "in split mode no node knows a key's total usage; "+
			"list all keys")
	}
	q.Limit = def.Name
	request, err := q.request()
	if err != nil {
		return KeyPage{}, err
	}
	s, err := sc.scanWhole(ctx, request)
	if err != nil {
		return KeyPage{}, err
	}
	var page KeyPage
	if def.Mode == spec.Split {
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
		page.Keys = append(page.Keys, KeyUsage{Key: k.Name.Key, Plan: k.Plan, Used: k.Used, Remaining: max(0, left),
			Burst: k.Burst, ResetAfter: k.ResetAfter, ResetAt: bucket.Longest(k.Rates).ResetTime(),
			Rates: hybrid.RateUsages(k.Rates)})
	}
	return page, nil
}

// specOf returns the definition of a named or an inline limit. The caller must not change it.
func (sc *Scanner) specOf(limit string) (def *spec.Spec, known bool) {
	if l, defined := sc.core.Engine.Lookup(limit); defined {
		return l.Current(), limit != hybrid.InlineLimits
	}
	inline, err := spec.Parse(limit)
	return &inline, err == nil
}

// scanWhole retries ScanAll until the owners of all partitions have responded.
func (sc *Scanner) scanWhole(ctx context.Context, q ScanRequest) (ClusterScan, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, keysTimeout)
		defer cancel()
	}
	timeout := roundTimeout
	if q.Above > 0 { // the owners decode every record, and another round would start over
		timeout = keysTimeout
	}
	for !sc.core.Leaving.Load() {
		round, cancel := context.WithTimeout(ctx, timeout)
		s := sc.ScanAll(round, q)
		cancel()
		if s.Whole {
			return s, nil
		}
		select {
		case <-time.After(keysRetryDelay):
		case <-ctx.Done():
			why := "keys are moving"
			if sc.members.Info().Lease == 0 {
				why = "no leader responds"
			}
			return s, nodeerr.Explain(hybrid.ErrNoAnswer, "the owners of some keys are unreachable (%s); "+
				"retry the same page", cmp.Or(display.List(s.Missing), why))
		}
	}
	return ClusterScan{}, hybrid.ErrClosed
}

// request validates the query and converts it.
func (q *KeysQuery) request() (ScanRequest, error) {
	if q.Count < 0 || q.Count > MaxKeys {
		return ScanRequest{}, nodeerr.Explain(hybrid.ErrInvalid, "a page of %d keys; ask for 1 to %d", q.Count, MaxKeys)
	}
	if q.Above < 0 {
		return ScanRequest{}, nodeerr.Explain(hybrid.ErrInvalid, "the percentage %d is negative", q.Above)
	}
	if q.Above > 0 && q.Cursor != "" {
		return ScanRequest{}, nodeerr.Explain(hybrid.ErrInvalid, "the fullest keys come in one page; leave the cursor out")
	}
	if len(q.Contains) > spec.MaxKey {
		return ScanRequest{}, nodeerr.Explain(hybrid.ErrKeyTooLong, "no key can contain more than %d bytes", spec.MaxKey)
	}
	after, ok := readCursor(q.Limit, q.Cursor)
	if !ok {
		return ScanRequest{}, nodeerr.Explain(nodeerr.ErrCursor, "the cursor is not from a page of this limit; "+
			"pass it unchanged, or omit it to start over")
	}
	return ScanRequest{Limit: q.Limit, Text: q.Contains, After: after, Count: cmp.Or(q.Count, DefaultKeys),
		Above: q.Above}, nil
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
