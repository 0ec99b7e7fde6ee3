package node

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/jatah-io/jatah/internal/lazymap"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/wire"
)

// The owner of a key decides by its own definition, and gives no allowance under another rate. A stateless node whose
// definition differs therefore enforces a limit that its program does not show, and forwards nearly every request.
// Nothing fails, so the node looks for that itself: it compares its own limits with those of the leader.

const (
	compareTopic    = "jatah.compare"
	compareInterval = 10 * time.Second
	// limitsPerCompare keeps a request and its response within the bounds of package fanout.
	limitsPerCompare = 200
	// maxFieldText is the length from which a field, such as a list of overrides, is represented by its hash.
	maxFieldText = 100
)

// comparison is a request, with the digests of some limits. It is also the response, with the fields of those that the
// responder defines differently.
type comparison struct{ Limits []comparedLimit }

type comparedLimit struct {
	Name   string
	Digest uint64
	Fields []field
}

// field is one field of a definition, as in a limits file.
type field struct{ Name, Value string }

// summary is the form in which nodes compare a definition. It lacks the costs, which no owner uses.
type summary struct {
	of     *spec.Spec
	fields []field
	digest uint64
}

// summarize returns the summary of a limit, or nil if it is undefined.
func (n *Node) summarize(name string) *summary {
	n.limitsMu.Lock()
	defer n.limitsMu.Unlock()
	limit, ok := lazymap.Load(&n.limiters, name)
	if !ok {
		return nil
	}
	if cached := n.summaries[name]; cached != nil && cached.of == limit.Current() {
		return cached
	}
	s := &summary{of: limit.Current()}
	text, _ := spec.ToJSON(*s.of) // a valid definition can be encoded, and the result decoded
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(text, &fields)
	for key, value := range fields {
		if len(value) > maxFieldText {
			value = fmt.Appendf(nil, "a value with the hash %x", xxhash.Sum64(value))
		}
		s.fields = append(s.fields, field{key, strings.Trim(string(value), `"`)})
	}
	s.digest = xxhash.Sum64(text)
	n.summaries[name] = s
	return s
}

// differences describes the fields in which the summary differs from another node's.
func (s *summary) differences(theirs []field) string {
	type pair struct{ here, there string }
	values := map[string]pair{}
	for _, f := range s.fields {
		values[f.Name] = pair{here: f.Value}
	}
	for _, f := range theirs {
		v := values[f.Name]
		v.there = f.Value
		values[f.Name] = v
	}
	var all []string
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if v := values[name]; v.here != v.there {
			all = append(all, fmt.Sprintf("%s is %s here, and %s there", name, cmp.Or(v.here, "not set"),
				cmp.Or(v.there, "not set")))
		}
	}
	return strings.Join(all, "; ")
}

// serveCompare leaves out the limits that this node lacks, because it decides those by the sender's definition.
func (n *Node) serveCompare(_ context.Context, _ string, request []byte) ([]byte, error) {
	var q, a comparison
	if err := wire.Unmarshal(request, &q); err != nil {
		return nil, err
	}
	for _, theirs := range q.Limits[:min(len(q.Limits), limitsPerCompare)] {
		if s := n.summarize(theirs.Name); s != nil && s.digest != theirs.Digest {
			a.Limits = append(a.Limits, comparedLimit{Name: theirs.Name, Fields: s.fields})
		}
	}
	return wire.Marshal(&a), nil
}

// compareLimits logs and counts the limits that this node defines differently from the leader, until the node ends.
func (n *Node) compareLimits() {
	select {
	case <-n.core.Engine.Ready():
	case <-n.done:
		return
	}
	var logged map[string]string
	for {
		leader := n.inspector.Info().Leader
		if differing, ok := n.compareWith(leader); ok {
			n.logDifferences(leader, logged, differing)
			n.core.DifferingLimits.Store(int64(len(differing)))
			logged = differing
		}
		select {
		case <-time.After(compareInterval):
		case <-n.done:
			return
		}
	}
}

// compareWith describes, by name, how this node's own limits differ from those of a member. ok is false if the member
// has not responded, which other logs and metrics report.
func (n *Node) compareWith(member string) (differing map[string]string, ok bool) {
	n.limitsMu.Lock()
	names := slices.Collect(maps.Keys(n.own))
	n.limitsMu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), compareInterval)
	defer cancel()
	differing = map[string]string{}
	for chunk := range slices.Chunk(names, limitsPerCompare) {
		var q, a comparison
		ours := map[string]*summary{}
		for _, name := range chunk {
			if s := n.summarize(name); s != nil {
				ours[name] = s
				q.Limits = append(q.Limits, comparedLimit{Name: name, Digest: s.digest})
			}
		}
		response, err := n.core.Topics.Call(ctx, member, compareTopic, wire.Marshal(&q))
		if err != nil || wire.Unmarshal(response, &a) != nil {
			return nil, false
		}
		for _, theirs := range a.Limits {
			if s := ours[theirs.Name]; s != nil {
				differing[theirs.Name] = s.differences(theirs.Fields)
			}
		}
	}
	return differing, true
}

// logDifferences logs what has changed since the comparison before.
func (n *Node) logDifferences(leader string, before, now map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(now)) {
		if now[name] != before[name] {
			n.cfg.Logger.Warn("the stateful nodes define this limit differently, so they decide by their definition, "+
				"and most requests may wait for them: unless a change is being rolled out, give all nodes the same "+
				"limits file", "limit", name, "member", leader, "difference", now[name])
		}
	}
	for _, name := range slices.Sorted(maps.Keys(before)) {
		if _, differs := now[name]; !differs {
			n.cfg.Logger.Info("the definitions of this limit no longer differ", "limit", name)
		}
	}
}
