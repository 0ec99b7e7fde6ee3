package inspect

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node/errs"
	"github.com/jatah-io/jatah/internal/node/keys"
	"github.com/jatah-io/jatah/internal/topk"
	"github.com/jatah-io/jatah/internal/wire"
	"github.com/jatah-io/jatah/internal/words"
)

// MaxTop is the most keys that Node.Top lists.
const MaxTop = 100

// Top lists the keys that use most tokens and the keys that are refused most, in the whole cluster.
type Top struct {
	Limits   []LimitTop // sorted by name
	Answered []string   // the members whose counts are included, sorted
	Missing  []string   // members that were silent, or failed within Config.Grace; sorted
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
	Denied []TopKey // sorted by refusals, highest first
}

// TopKey is one key of LimitTop. Rates are per second.
type TopKey struct {
	Key         string // as given to Take; see SplitKey
	Used        int64  // tokens or permits; refunds are not subtracted
	UsedRate    float64
	UsedError   int64
	Denied      int64 // requests, also those that a dry run let pass
	DeniedRate  float64
	DeniedError int64
}

// Top asks every member for the top keys of a limit in the last minute. Each list has up to count keys, 1 to MaxTop.
// The limit "" means all limits, or about the first 2000 by name.
//
// Top waits until all have answered or ctx ends. Without a deadline it waits at most 2 s. The error is
// jatah.ErrUnknownLimit, jatah.ErrInvalid for a bad count, or jatah.ErrClosed.
//
// For each limit and list, a node tracks 512 keys. They include every key with more than 1/256 of the node's tokens or
// refusals in a minute. Takes on credit appear after the next sync.
func (n *Node) Top(ctx context.Context, limit string, count int) (Top, error) {
	if count < 1 || count > MaxTop {
		return Top{}, fmt.Errorf("%w: %d keys of each limit; ask for 1 to %d", hybrid.ErrInvalid, count, MaxTop)
	}
	if n.parts.Leaving.Load() {
		return Top{}, hybrid.ErrClosed
	}
	switch {
	case limit == "" || limit == hybrid.InlineLimits || limit == hybrid.ThrottleLimit:
	case slices.Contains(n.parts.Engine.Names(), limit):
	case words.MeantAsDefinition(limit):
		limit = hybrid.InlineLimits
	default:
		return Top{}, fmt.Errorf("%w: %q", errs.ErrUnknownLimit, limit)
	}
	q := wire.Marshal(&topQuestion{Limit: limit})
	var t Top
	used, refused := map[string][]topk.Summary{}, map[string][]topk.Summary{}
	for _, r := range n.parts.Topics.CallAll(ctx, topTopic, q) {
		var a topAnswer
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
			refused[l.Name] = append(refused[l.Name], l.Refused)
		}
	}
	for name := range used {
		t.Limits = append(t.Limits, mergeTop(name, used[name], refused[name], count))
	}
	slices.SortFunc(t.Limits, func(a, b LimitTop) int { return cmp.Compare(a.Limit, b.Limit) })
	return t, nil
}

func mergeTop(name string, used, refused []topk.Summary, count int) LimitTop {
	u, r := topk.Merge(used), topk.Merge(refused)
	t := LimitTop{Limit: name, Span: max(u.Span, r.Span), Sample: max(u.Sample, r.Sample)}
	list := func(s *topk.Summary) (ks []TopKey) {
		for _, x := range s.Items {
			if x.Count == 0 || len(ks) == count {
				break
			}
			use, refusals := u.Find(x.Key), r.Find(x.Key)
			ks = append(ks, TopKey{
				Key:  x.Key,
				Used: use.Count, UsedRate: use.Rate, UsedError: use.Error,
				Denied: refusals.Count, DeniedRate: refusals.Rate, DeniedError: refusals.Error,
			})
		}
		return ks
	}
	t.Used, t.Denied = list(&u), list(&r)
	return t
}

// answerTop sends this node's top keys.
func (n *Node) answerTop(_ context.Context, _ string, question []byte) ([]byte, error) {
	var q topQuestion
	if err := wire.Unmarshal(question, &q); err != nil {
		return nil, fmt.Errorf("the question cannot be read: %w", err)
	}
	var names []string
	for _, name := range n.parts.Engine.Names() {
		if q.Limit == "" || name == q.Limit {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	n.parts.Engine.CountAll()
	var a topAnswer
	const limitOverhead = 50 // bytes of a topLimit, without its name and its keys
	bytesPerList := topBytes / max(1, 2*len(names))
	nameBytes := 0
	for _, name := range names {
		l, ok := n.parts.Engine.Lookup(name)
		nameBytes += len(name) + limitOverhead
		if !ok || nameBytes > topNames {
			continue
		}
		used, refused := l.Top()
		used.Truncate(math.MaxInt, bytesPerList)
		refused.Truncate(math.MaxInt, bytesPerList)
		a.Limits = append(a.Limits, topLimit{Name: name, Used: used, Refused: refused})
	}
	return wire.Marshal(&a), nil
}

// SplitKey returns the parts that jatah.Key has joined. Any other key is one part.
func SplitKey(key string) []string { return keys.Split(key) }
