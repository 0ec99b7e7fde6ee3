package inspector

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/lib/topk"
	"github.com/jatah-io/jatah/internal/lib/userinput"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/spec"
)

// Top implements [inspect.Node].
func (in *Inspector) Top(ctx context.Context, limit string, count int) (inspect.Top, error) {
	if count < 1 || count > inspect.MaxTop {
		return inspect.Top{}, fmt.Errorf("%w: %d keys of each limit; ask for 1 to %d",
			hybrid.ErrInvalid, count, inspect.MaxTop)
	}
	if in.parts.Leaving.Load() {
		return inspect.Top{}, hybrid.ErrClosed
	}
	switch {
	case limit == "" || limit == hybrid.InlineLimits:
	case slices.Contains(in.parts.Engine.Limits.Names(), limit):
	case userinput.MeantAsDefinition(limit):
		limit = hybrid.InlineLimits
	default:
		return inspect.Top{}, fmt.Errorf("%w: %q", hybrid.ErrUnknownLimit, limit)
	}
	q := wire.Marshal(&topRequest{Limit: limit})
	var t inspect.Top
	used, denied := map[string][]topk.Summary{}, map[string][]topk.Summary{}
	returned, isParent := map[string][]topk.Summary{}, map[string]bool{}
	for _, r := range in.parts.Topics.CallAll(ctx, topTopic, q) {
		a, err := readTop(r.Body, limit)
		if r.Err != nil || err != nil {
			t.Missing = append(t.Missing, r.Node)
			continue
		}
		t.Answered = append(t.Answered, r.Node)
		for _, l := range a.Limits {
			used[l.Name] = append(used[l.Name], l.Used)
			denied[l.Name] = append(denied[l.Name], l.Denied)
			returned[l.Name] = append(returned[l.Name], l.Returned...)
			isParent[l.Name] = isParent[l.Name] || l.IsParent
		}
	}
	for name := range used {
		top := mergeTop(name, used[name], returned[name], denied[name], count)
		l, defined := in.parts.Engine.Limits.Lookup(name)
		top.DryRun = defined && l.Current().DryRun
		for _, ks := range [][]inspect.TopKey{top.Used, top.Denied} {
			for i, k := range ks {
				ks[i].Blocked = defined && l.BlockedFor(k.Key) > 0
				ks[i].Shared = isParent[name] && k.Key == name
			}
		}
		t.Limits = append(t.Limits, top)
	}
	sortFunc(t.Limits, func(a, b inspect.LimitTop) int { return cmp.Compare(a.Limit, b.Limit) })
	return t, nil
}

func mergeTop(name string, used, returned, denied []topk.Summary, count int) inspect.LimitTop {
	u, r := topk.Merge(used), topk.Merge(denied)
	uncertain := false     // more keys returned tokens than a node can track, so a count of 0 is only a lower bound
	if len(returned) > 0 { // only after the merge, because any node can refund what another one took
		back := topk.Merge(returned)
		u.Subtract(back)
		uncertain = back.Floor > 0
	}
	t := inspect.LimitTop{Limit: name, Span: max(u.Span, r.Span), Sample: max(u.Sample, r.Sample)}
	list := func(s *topk.Summary) (ks []inspect.TopKey) {
		for _, x := range s.Items {
			mayCount := x.Count > 0 || uncertain && x.Error > 0
			if !mayCount || len(ks) == count {
				continue
			}
			use, denials := u.Find(x.Key), r.Find(x.Key)
			ks = append(ks, inspect.TopKey{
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
func (in *Inspector) handleTop(_ context.Context, q topRequest) (topResponse, error) {
	isOther := func(name string) bool { return q.Limit != "" && name != q.Limit }
	names := slices.DeleteFunc(in.parts.Engine.Limits.Names(), isOther)
	slices.Sort(names)
	in.parts.Engine.CountAll()
	var a topResponse
	const limitOverhead = 50 // bytes of a topLimit, without its name and its keys
	bytesPerLimit := topBytes / max(1, len(names))
	nameBytes, parents := 0, in.parts.Parents()
	for _, name := range names {
		l, ok := in.parts.Engine.Limits.Lookup(name)
		nameBytes += len(name) + limitOverhead
		if !ok || nameBytes > topNames {
			continue
		}
		top := topLimit{Name: name, IsParent: parents[name]}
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
	return a, nil
}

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
	IsParent     bool           // of a limit of this member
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
		validKey := x.Key != "" && len(x.Key) <= spec.MaxKey && !seen[x.Key]
		if !validKey || x.Count < 0 || x.Error < 0 {
			return false
		}
		seen[x.Key] = true
	}
	return true
}
