package sources

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestResolve(t *testing.T) {
	type limits map[Source]string // "a<b" is the limit a with the parent b
	for _, c := range []struct {
		name string
		has  limits
		want string // in order; "!" marks a choice that has skipped a definition
	}{
		{"precedence", limits{Servers: "a", Own: "a b", Published: "a b c", Default: "a b c d", Adopted: "d e"},
			"a:servers b:own c:published d:default e:adopted"},
		{"parents first", limits{Own: "a<b", Published: "b<c", Default: "c"}, "c:default b:published a:own"},
		{"a missing parent", limits{Own: "a<x b<x", Default: "b"}, "b:default! a:none!"},
		{"a published cycle", limits{Published: "a<b b<a", Default: "b"}, "b:default! a:none!"},
		{"a published limit gives way", limits{Own: "a<b", Published: "b<a", Default: "b"}, "b:default! a:own"},
	} {
		var s Set
		var names, got []string
		for source, list := range c.has {
			for text := range strings.FieldsSeq(list) {
				name, parent, _ := strings.Cut(text, "<")
				s.Put(source, name, &spec.Spec{Name: name, Parent: parent})
				names = append(names, name)
			}
		}
		for _, choice := range s.Resolve(names...) {
			text := fmt.Sprint(choice.Name, ":", choice.Source)
			if choice.Skipped != nil {
				text += "!"
			}
			got = append(got, text)
		}
		expect.Equal(t, c.name, strings.Join(got, " "), c.want)
	}
}

// A node that applies one change after another must never hold a definition that its engine would reject, and must end
// where a node does that starts with the same sources.
func TestTheOrderOfChangesDoesNotMatter(t *testing.T) {
	random, names := rand.New(rand.NewPCG(1, 1)), strings.Fields("a b c d e")
	apply := func(inUse map[string]*spec.Spec, choices []*Choice) {
		for _, c := range choices {
			delete(inUse, c.Name)
			if c.Limit != nil {
				_, err := spec.CheckParents(c.Limit, func(name string) *spec.Spec { return inUse[name] })
				expect.Is(t, "the parents of "+c.Name, err, nil)
				inUse[c.Name] = c.Limit
			}
		}
	}
	var s Set
	running := map[string]*spec.Spec{}
	for step := range 2000 {
		name, parent := names[random.IntN(len(names))], names[random.IntN(len(names))]
		kinds := []*spec.Spec{nil, nil, {Name: name}, {Name: name, Algorithm: spec.Concurrency},
			{Name: name, Parent: parent}, {Name: name, Parent: parent}}
		s.Put(Source(random.IntN(int(none))), name, kinds[random.IntN(len(kinds))])
		apply(running, s.Resolve(name))

		started := map[string]*spec.Spec{}
		apply(started, s.Resolve(names...))
		if !maps.Equal(running, started) {
			t.Fatalf("step %d: a running node has %v, and a new one %v", step, running, started)
		}
	}
}
