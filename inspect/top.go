package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/fanout"
	"github.com/jatah-io/jatah/internal/node/keys"
	"github.com/jatah-io/jatah/internal/node/nodeerr"
	"github.com/jatah-io/jatah/internal/topk"
	"github.com/jatah-io/jatah/internal/userinput"
	"github.com/jatah-io/jatah/internal/wire"
)

// MaxTop is the maximum number of keys in each list of [Node.Top].
const MaxTop = 100

// Top lists the keys with the highest usage and the most denials in the whole cluster.
type Top struct {
	Limits   []LimitTop // sorted by name
	Answered []string   // the members whose counts are included, sorted
	Missing  []string   // members that did not respond, or failed within Config.Grace; sorted
}

// LimitTop has the top keys of one limit. The counts cover Span: the last minute, or less after a start. They add the
// current minute to a proportional part of the previous one.
//
// Nodes count in bounded memory, so each TopKey states its error. The true count is between the stated count and that
// count plus the error. Above 20000 requests a second per limit, a node counts only one request in Sample. That adds
// an error of about sqrt(count*Sample).
type LimitTop struct {
	Limit  string
	Span   time.Duration
	Sample int64    // 1: everything was counted
	Used   []TopKey // sorted by used tokens, highest first
	Denied []TopKey // sorted by denials, highest first
}

// TopKey is one key of LimitTop. Rates are per second.
type TopKey struct {
	Key         string // as given to Take; see SplitKey
	Used        int64  // tokens or permits, less what refunds, commits and cancels returned in the same time
	UsedRate    float64
	UsedError   int64
	Denied      int64 // requests, including those that a dry run allowed
	DeniedRate  float64
	DeniedError int64
	Blocked     bool // a block covers the key
}

// Top collects the top keys of a limit in the last minute from all members. Each list has up to count keys, 1 to
// MaxTop. The limit "" means all limits, or about the first 2000 by name.
//
// Top waits until all have responded or ctx ends, and for at most 2 s if ctx has no deadline. The error is
// jatah.ErrUnknownLimit, jatah.ErrInvalid for a bad count, or jatah.ErrClosed.
//
// For each limit and list, a node tracks 512 keys, including every key with more than 1/256 of the node's usage or
// denials in a minute. Usage from allowances and grants appears after the next sync.
func (n *Node) Top(ctx context.Context, limit string, count int) (Top, error) {
	if count < 1 || count > MaxTop {
		return Top{}, fmt.Errorf("%w: %d keys of each limit; ask for 1 to %d", hybrid.ErrInvalid, count, MaxTop)
	}
	if n.core.Leaving.Load() {
		return Top{}, hybrid.ErrClosed
	}
	switch {
	case limit == "" || limit == hybrid.InlineLimits || limit == hybrid.ThrottleLimit:
	case slices.Contains(n.core.Engine.Names(), limit):
	case userinput.MeantAsDefinition(limit):
		limit = hybrid.InlineLimits
	default:
		return Top{}, fmt.Errorf("%w: %q", nodeerr.ErrUnknownLimit, limit)
	}
	q := wire.Marshal(&topRequest{Limit: limit})
	var t Top
	used, denied := map[string][]topk.Summary{}, map[string][]topk.Summary{}
	returned := map[string][]topk.Summary{}
	for _, r := range n.core.Topics.CallAll(ctx, topTopic, q) {
		var a topResponse
		if r.Err == nil {
			a, r.Err = readTop(r.Body, limit)
		}
		if r.Err != nil {
			t.Missing = append(t.Missing, r.Node)
			continue
		}
		t.Answered = append(t.Answered, r.Node)
		for _, l := range a.Limits {
			used[l.Name] = append(used[l.Name], l.Used)
			denied[l.Name] = append(denied[l.Name], l.Denied)
			returned[l.Name] = append(returned[l.Name], l.Returned...)
		}
	}
	for name := range used {
		top := mergeTop(name, used[name], returned[name], denied[name], count)
		if l, ok := n.core.Engine.Lookup(name); ok {
			markBlocked(l, top.Used)
			markBlocked(l, top.Denied)
		}
		t.Limits = append(t.Limits, top)
	}
	slices.SortFunc(t.Limits, func(a, b LimitTop) int { return cmp.Compare(a.Limit, b.Limit) })
	return t, nil
}

func markBlocked(l *hybrid.Limit, ks []TopKey) {
	for i := range ks {
		ks[i].Blocked = l.BlockedFor(ks[i].Key) > 0
	}
}

func mergeTop(name string, used, returned, denied []topk.Summary, count int) LimitTop {
	u, r := topk.Merge(used), topk.Merge(denied)
	uncertain := false     // more keys returned tokens than a node can track, so a count of 0 is only a lower bound
	if len(returned) > 0 { // only after the merge, because any node can settle what another one reserved
		back := topk.Merge(returned)
		u.Subtract(back)
		uncertain = back.Floor > 0
	}
	t := LimitTop{Limit: name, Span: max(u.Span, r.Span), Sample: max(u.Sample, r.Sample)}
	list := func(s *topk.Summary) (ks []TopKey) {
		for _, x := range s.Items {
			mayCount := x.Count > 0 || uncertain && x.Error > 0
			if !mayCount || len(ks) == count {
				continue
			}
			use, denials := u.Find(x.Key), r.Find(x.Key)
			ks = append(ks, TopKey{
				Key:  x.Key,
				Used: use.Count, UsedRate: use.Rate, UsedError: use.Error,
				Denied: denials.Count, DeniedRate: denials.Rate, DeniedError: denials.Error,
			})
		}
		return ks
	}
	t.Used, t.Denied = list(&u), list(&r)
	return t
}

// handleTop sends this node's top keys.
func (n *Node) handleTop(_ context.Context, _ string, request []byte) ([]byte, error) {
	var q topRequest
	if err := wire.Unmarshal(request, &q); err != nil {
		return nil, fmt.Errorf("malformed request: %w", err)
	}
	var names []string
	for _, name := range n.core.Engine.Names() {
		if q.Limit == "" || name == q.Limit {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	n.core.Engine.CountAll()
	var a topResponse
	const limitOverhead = 50 // bytes of a topLimit, without its name and its keys
	bytesPerLimit := topBytes / max(1, len(names))
	nameBytes := 0
	for _, name := range names {
		l, ok := n.core.Engine.Lookup(name)
		nameBytes += len(name) + limitOverhead
		if !ok || nameBytes > topNames {
			continue
		}
		top := topLimit{Name: name}
		top.Used, top.Denied = l.Top()
		lists := []*topk.Summary{&top.Used, &top.Denied}
		if returned := l.TopReturned(); len(returned.Items) > 0 {
			top.Returned = []topk.Summary{returned}
			lists = append(lists, &top.Returned[0])
		}
		for _, s := range lists {
			s.Truncate(math.MaxInt, bytesPerLimit/len(lists))
		}
		a.Limits = append(a.Limits, top)
	}
	return wire.Marshal(&a), nil
}

// SplitKey returns the parts that jatah.Key has joined. Any other key is one part.
func SplitKey(key string) []string { return keys.Split(key) }

const (
	topTopic = "jatah.top"
	// topBytes and topNames are the parts of a response that keys and names of limits may fill.
	topBytes = fanout.MaxResponse / 2
	topNames = fanout.MaxResponse / 4
)

type topRequest struct {
	Limit string // "": all
}

type topResponse struct {
	Limits []topLimit
}

type topLimit struct {
	Name         string
	Used, Denied topk.Summary
	Returned     []topk.Summary // at most one; most limits have none
}

var errTop = errors.New("malformed list of top keys")

// readTop decodes and validates a response of handleTop.
func readTop(b []byte, limit string) (a topResponse, err error) {
	if err := wire.Unmarshal(b, &a); err != nil {
		return topResponse{}, fmt.Errorf("%w: %w: %w", fanout.ErrBadResponse, errTop, err)
	}
	seen := map[string]bool{}
	for i := range a.Limits {
		l := &a.Limits[i]
		requested := limit == "" || l.Name == limit
		validName := requested && l.Name != "" && !seen[l.Name]
		validReturned := len(l.Returned) == 0 || len(l.Returned) == 1 && validSummary(&l.Returned[0])
		if !validName || !validReturned || !validSummary(&l.Used) || !validSummary(&l.Denied) {
			return a, fmt.Errorf("%w: %w", fanout.ErrBadResponse, errTop)
		}
		seen[l.Name] = true
		l.Used.SetRates()
		l.Denied.SetRates()
	}
	return a, nil
}

// validSummary reports whether a correct member could have sent s.
func validSummary(s *topk.Summary) bool {
	if s.Span <= 0 || s.Span > topk.Window {
		return false
	}
	if s.Sample < 1 || s.Floor < 0 || len(s.Items) > 2*topk.Keys {
		return false
	}
	seen := map[string]bool{}
	for _, x := range s.Items {
		validKey := x.Key != "" && len(x.Key) <= hybrid.MaxKey && !seen[x.Key]
		if !validKey || x.Count < 0 || x.Error < 0 {
			return false
		}
		seen[x.Key] = true
	}
	return true
}
