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
	"slices"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/core/inspector/display"
	"github.com/jatah-io/jatah/core/inspector/internal/members"
	"github.com/jatah-io/jatah/core/nodeerr"
	"github.com/jatah-io/jatah/core/parts"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/lib/keyscan"
	"github.com/jatah-io/jatah/internal/spec"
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
	parts   *parts.Parts
	members *members.Directory
	scans   chan struct{} // a semaphore for the scans of this node's keys

	listing     atomic.Pointer[listing] // the names for the next pages of the latest listing, or nil
	dropListing *time.Timer
}

// New creates the scanner of a node, and serves the requests of other members for the node's keys.
func New(p *parts.Parts, m *members.Directory) *Scanner {
	sc := &Scanner{parts: p, members: m, scans: make(chan struct{}, maxScans)}
	sc.dropListing = time.AfterFunc(0, func() { sc.listing.Store(nil) })
	p.Topics.Handle(scanTopic, sc.handleScan)
	return sc
}

// Keys implements [inspect.Node].
func (sc *Scanner) Keys(ctx context.Context, q inspect.KeysQuery) (inspect.KeyPage, error) {
	def, known := sc.specOf(q.Limit)
	if !known {
		return inspect.KeyPage{}, fmt.Errorf("%w: %q", hybrid.ErrUnknownLimit, q.Limit)
	}
	if q.Above > 0 && def.Mode == spec.Split {
		return inspect.KeyPage{}, nodeerr.Explain(hybrid.ErrInvalid, "in split mode no node knows a key's total usage; "+
			"list all keys")
	}
	q.Limit = def.Name
	request, err := requestOf(q)
	if err != nil {
		return inspect.KeyPage{}, err
	}
	s, err := sc.scanWhole(ctx, request)
	if err != nil {
		return inspect.KeyPage{}, err
	}
	page := inspect.KeyPage{Keys: slices.Grow([]inspect.KeyUsage(nil), len(s.Keys))}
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
		page.Keys = append(page.Keys, inspect.KeyUsage{Key: k.Name.Key, Plan: k.Plan, Used: k.Used,
			Remaining: max(0, left), Burst: k.Burst, ResetAfter: k.ResetAfter, ResetAt: bucket.Longest(k.Rates).ResetTime(),
			Rates: hybrid.RateUsages[inspect.RateUsage](k.Rates), RequestQuota: k.RequestQuota})
	}
	return page, nil
}

// specOf returns the definition of a named or an inline limit. The caller must not change it.
func (sc *Scanner) specOf(limit string) (def *spec.Spec, known bool) {
	if l, defined := sc.parts.Engine.Limits.Lookup(limit); defined {
		return l.Current(), limit != hybrid.InlineLimits
	}
	inline, err := spec.Parse(limit)
	return &inline, err == nil
}

// scanWhole retries ScanAll until the owners of all partitions have responded.
func (sc *Scanner) scanWhole(ctx context.Context, q ScanRequest) (ClusterScan, error) {
	ctx, cancel := fanout.WithDefaultTimeout(ctx, keysTimeout)
	defer cancel()
	timeout := roundTimeout
	if q.Above > 0 { // the owners decode every record, and another round would start over
		timeout = keysTimeout
	}
	for !sc.parts.Leaving.Load() {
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

// requestOf validates the query and converts it.
func requestOf(q inspect.KeysQuery) (ScanRequest, error) {
	if q.Count < 0 || q.Count > inspect.MaxKeys {
		return ScanRequest{}, nodeerr.Explain(hybrid.ErrInvalid, "a page of %d keys; ask for 1 to %d",
			q.Count, inspect.MaxKeys)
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
	return ScanRequest{Limit: q.Limit, Text: q.Contains, After: after, Above: q.Above,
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
