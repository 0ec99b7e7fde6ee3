package bans

import (
	"cmp"
	"context"
	"encoding/json"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/jatah-io/jatah/core/inspector"
	"github.com/jatah-io/jatah/inspect"
)

// adminTopic lists and lifts bans.
const adminTopic = "jatah.bans.admin"

// maxAdminCalls is how many lists and lifts a node runs at once. A receiver rejects more than 16, and would keep bans
// if a program lifted many in parallel.
const maxAdminCalls = 8

// MaxListed bounds Query.N, so that a response fits into fanout.MaxResponse.
const MaxListed = 500

// A Query selects the bans to list or to lift. For a list, Rule and Key are optional.
type Query struct {
	Rule  string `json:"rule"`
	Key   []byte `json:"key,omitempty"`   // any bytes, unlike a string in JSON
	N     int    `json:"n,omitempty"`     // how many to list
	Limit string `json:"limit,omitempty"` // narrows a lift

	// The Store sets the other fields.
	Lift       bool   `json:"lift,omitempty"`
	LiftID     uint64 `json:"lift_id,omitempty"`
	Normalized []byte `json:"normalized,omitempty"` // Key as the sender's rules would write it
}

type response struct {
	Lifted bool   `json:"lifted,omitempty"`
	Bans   []Item `json:"bans,omitempty"`
}

// An Item is the State of a key at one node.
type Item struct {
	Node     string        `json:"-"`
	Rule     string        `json:"rule"`
	Key      []byte        `json:"key"`
	Left     time.Duration `json:"left"`
	Level    int           `json:"level"`
	Denials  int           `json:"denials"`
	Received bool          `json:"received,omitempty"`
	DryRun   bool          `json:"dry_run,omitempty"`
	Limit    string        `json:"limit,omitempty"` // whose key is banned
}

// NormalizeWith sets a function that turns a key as an operator writes it into the key of the rules, such as an IPv6
// address into its network. A Query selects both.
func (s *Store) NormalizeWith(f func(key string) string) { s.normalize.Store(&f) }

// normalized prefers the sender's form of the key, so that all nodes lift the same ban.
func (s *Store) normalized(q Query) string {
	key := string(q.Key)
	sent := cmp.Or(string(q.Normalized), key)
	if f := s.normalize.Load(); f != nil && sent == key {
		return (*f)(key)
	}
	return sent
}

// ListAll returns the keys of all nodes, the longest bans first. A shared ban is listed once: for the node that has
// made it or, if that is gone, for one that has received it.
func (s *Store) ListAll(ctx context.Context, q Query) (all []Item, answered, missing []string) {
	var made, received []Item
	answered, missing = s.callAll(ctx, q, func(node string, a response) {
		for _, item := range a.Bans {
			if item.Node = node; item.Received {
				received = append(received, item)
			} else {
				made = append(made, item)
			}
		}
	})
	longest := map[banID]time.Duration{}
	for _, item := range append(made, received...) {
		id := banID{Rule: item.Rule, Key: string(item.Key)}
		left, listed := longest[id]
		if isCopy := item.Received && listed && item.Left-tolerance <= left; !isCopy {
			longest[id] = max(left, item.Left)
			all = append(all, item)
		}
	}
	slices.SortStableFunc(all, func(a, b Item) int {
		return cmp.Or(cmp.Compare(b.Left, a.Left), cmp.Compare(b.Level, a.Level), cmp.Compare(b.Denials, a.Denials))
	})
	return all[:min(len(all), q.N)], answered, missing
}

// Lift ends a key's ban and forgets its denials on all nodes. It returns the nodes that had either, and those that did
// not answer.
func (s *Store) Lift(ctx context.Context, q Query) (lifted, missing []string) {
	q.Lift, q.LiftID = true, rand.Uint64()
	_, missing = s.callAll(ctx, q, func(node string, a response) {
		if a.Lifted {
			lifted = append(lifted, node)
		}
	})
	return lifted, missing
}

// callAll sends q to all nodes.
func (s *Store) callAll(ctx context.Context, q Query, each func(string, response)) (answered, missing []string) {
	select {
	case s.adminCalls <- struct{}{}:
		defer func() { <-s.adminCalls }()
	case <-ctx.Done(): // the call below fails, and names the nodes
	}
	q.Normalized = []byte(s.normalized(q))
	request, _ := json.Marshal(q) // it cannot fail with these fields
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	answered, missing = []string{}, []string{} // not nil: an empty list is [], not null
	for _, r := range s.topics.CallAllWithAbsent(ctx, adminTopic, request) {
		if r.Absent && !q.Lift { // it was probably killed, but a lift must name it in case it returns with the ban
			continue
		}
		var a response
		if r.Err != nil || json.Unmarshal(r.Body, &a) != nil {
			missing = append(missing, r.Node)
			continue
		}
		answered = append(answered, r.Node)
		each(r.Node, a)
	}
	return answered, missing
}

func (s *Store) serveAdmin(_ context.Context, _ string, request []byte) ([]byte, error) {
	var q Query
	if err := json.Unmarshal(request, &q); err != nil {
		return nil, err
	}
	if !q.Lift {
		return json.Marshal(response{Bans: s.items(q)})
	}
	var a response
	for _, key := range slices.Compact([]string{string(q.Key), s.normalized(q)}) {
		if s.lift(banID{q.Rule, q.Limit, key}, q.LiftID) {
			a.Lifted = true
		}
	}
	return json.Marshal(a)
}

// items returns the keys of this node that q selects.
func (s *Store) items(q Query) (items []Item) {
	matches := inspector.KeyMatcher(inspect.ExplainQuery{Key: string(q.Key), Normalized: s.normalized(q)})
	all := slices.DeleteFunc(s.List(q.Rule), func(b State) bool { return len(q.Key) > 0 && !matches(b.Key) })
	for _, b := range all[:min(len(all), max(1, q.N), MaxListed)] {
		items = append(items, Item{
			Rule: b.Rule, Limit: b.Limit, Key: []byte(b.Key), Left: max(0, time.Until(b.Until)),
			Level: b.Level, Denials: b.Denials, Received: b.Received, DryRun: b.Scope.DryRun || s.inDryRun(b.Limit),
		})
	}
	return items
}

// lift forgets a key at this node, and reports whether there was anything to forget. The Limit "" means all limits.
func (s *Store) lift(id banID, liftID uint64) (found bool) {
	covers := func(rule, limit string) bool { return rule == id.Rule && limit == cmp.Or(id.Limit, limit) }
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	s.lifts.add(now, id, liftID)
	for _, q := range []*queue{&s.offers, &s.batches} {
		q.removeIf(func(b *queued) bool { return b.ID.Key == id.Key && covers(b.ID.Rule, b.ID.Limit) })
	}
	for _, scope := range s.scopes {
		if covers(scope.Rule, scope.Limit) && s.table.remove(now, banKey{scope, id.Key}) {
			found = true
		}
	}
	return found
}
