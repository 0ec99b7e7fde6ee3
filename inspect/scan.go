package inspect

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/cluster/fanout"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/wire"
)

// This file finds keys in the whole cluster. Each member sends its first keys after a given one, and the asker merges
// them. The order of keys does not depend on who owns them, so a listing can go on after any change of members.

const (
	scanTopic = "jatah.keys"
	// maxScans is how many scans a node runs at once. Further questions wait.
	maxScans = 2
	// maxPageBytes bounds the keys of one page together.
	maxPageBytes = fanout.MaxResponse
)

type scanQuestion struct {
	Limit string // "": all
	Text  string // a part of the key contains it
	Whole bool   // the key, or a part of it, is Text
	After hybrid.KeyName
	Count int
}

func (q *scanQuestion) matches(key string) bool {
	if !strings.Contains(key, q.Text) {
		return false
	}
	if q.Whole {
		return key == q.Text || slices.Contains(SplitKey(key), q.Text)
	}
	hasText := func(part string) bool { return strings.Contains(part, q.Text) }
	return q.Text == "" || slices.ContainsFunc(SplitKey(key), hasText)
}

// clusterScan is the merged answer of all members.
type clusterScan struct {
	keys    []hybrid.ScannedKey // sorted by name; none is full
	last    hybrid.KeyName      // more keys may follow this name; zero: none do
	missing []string            // members that did not answer, sorted
	whole   bool                // an owner has answered for each partition
}

// scanAll asks each member once. It waits until all have answered or ctx ends, and without a deadline at most 2 s.
func (n *Node) scanAll(ctx context.Context, q scanQuestion) (s clusterScan) {
	count := q.Count
	members := max(1, n.parts.Engine.Info().K)
	q.Count = min(count, count/members*5/4+100) // a member's part of the page, and some more for an uneven spread
	owned := map[int]bool{}
	for _, r := range n.parts.Topics.CallAll(ctx, scanTopic, wire.Marshal(&q)) {
		var a hybrid.Scanned
		if r.Err == nil {
			r.Err = wire.Unmarshal(r.Body, &a)
		}
		if r.Err != nil {
			s.missing = append(s.missing, r.Node)
			continue
		}
		s.keys = append(s.keys, a.Keys...)
		s.endAt(a.Last)
		for _, partition := range a.Owned {
			owned[partition] = true
		}
	}
	s.whole = len(owned) == n.parts.Engine.Ring().Partitions
	s.merge()
	s.cut(count)
	return s
}

// endAt notes that the keys after a name are not known. The zero name changes nothing.
func (s *clusterScan) endAt(name hybrid.KeyName) {
	earliest := s.last.Key == "" || name.Compare(s.last) < 0
	if name.Key != "" && earliest {
		s.last = name
	}
}

// merge sorts the keys, and adds up their shares. A key that has moved may come from two owners.
func (s *clusterScan) merge() {
	slices.SortFunc(s.keys, func(a, b hybrid.ScannedKey) int { return a.Name.Compare(b.Name) })
	var merged []hybrid.ScannedKey
	for _, k := range s.keys {
		if s.last.Key != "" && k.Name.Compare(s.last) > 0 {
			break
		}
		if len(merged) == 0 || merged[len(merged)-1].Name != k.Name {
			merged = append(merged, k)
		} else if same := &merged[len(merged)-1]; k.Share {
			same.Used += k.Used
			same.ResetAfter = max(same.ResetAfter, k.ResetAfter)
		}
	}
	s.keys = merged
}

// cut keeps the first count keys, or fewer if they are long.
func (s *clusterScan) cut(count int) {
	bytes := 0
	for i, k := range s.keys {
		bytes += len(k.Name.Key)
		if i == count || bytes > maxPageBytes {
			s.keys = s.keys[:i]
			s.last = s.keys[i-1].Name
			return
		}
	}
}

// answerScan sends this node's first keys for a question.
func (n *Node) answerScan(ctx context.Context, _ string, question []byte) ([]byte, error) {
	var q scanQuestion
	if err := wire.Unmarshal(question, &q); err != nil {
		return nil, fmt.Errorf("the question cannot be read: %w", err)
	}
	if q.Count < 1 || q.Count > MaxKeys {
		return nil, errors.New("the number of keys is out of range")
	}
	select {
	case n.scans <- struct{}{}:
		defer func() { <-n.scans }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	query := hybrid.ScanQuery{Limit: q.Limit, After: q.After, Match: q.matches, Count: q.Count}
	a, err := n.parts.Engine.Scan(ctx, query)
	if err != nil {
		return nil, err
	}
	answer := wire.Marshal(&a)
	for len(answer) > fanout.MaxResponse && len(a.Keys) > 1 {
		a.Keys = a.Keys[:len(a.Keys)/2]
		a.Last = a.Keys[len(a.Keys)-1].Name
		answer = wire.Marshal(&a)
	}
	return answer, nil
}
