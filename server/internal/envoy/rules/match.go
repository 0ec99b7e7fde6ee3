package rules

import (
	"bytes"
	"slices"
	"strings"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/lib/cidr"
	"github.com/jatah-io/jatah/internal/lib/keys"
)

// domain has the rules of one domain.
type domain struct {
	root   descriptor
	paths  path
	hashed map[string]bool // for each descriptor key whose descriptors say so; see credentials.go
}

// descriptor is a node of a domain's tree.
type descriptor struct {
	place     Place
	key       string
	id        string     // "key" or "key_value", as in envoyproxy/ratelimit
	literals  [][]byte   // of a wildcard: the parts of id around each *
	shared    bool       // share_threshold
	rule      *RateLimit // nil without a rate_limit
	children  map[string]*descriptor
	wildcards []*descriptor // the children whose id contains *, in the order of the files

	choosesHash bool // it has the field hashed, which also applies to descriptors that bring their own rate
}

// path is a node in the tree of a domain's keys, without values. The root has the domain's limits for any entries.
type path struct {
	limits [Week + 1]string // for each unit, the limit that is not in dry run; "": none
	next   map[string]*path
}

// usualEntries is how many entries Match can handle on the stack.
const usualEntries = 8

// Match finds the limit of a descriptor. own is the descriptor's own rate, or nil. It wins over every rule, but only
// in a domain that a file has.
//
// For each entry an exact value wins, then the first wildcard that fits, then the key without a value. Match never
// backtracks to another branch, because envoyproxy/ratelimit does not, and its files must keep their meaning. Only a
// rule at the last entry applies. The time grows with the number of wildcards, but not with the number of exact values.
func (s *Set) Match(domain string, entries []Entry, own *Rate) Match {
	if s == nil {
		return Match{}
	}
	d := s.domains[domain]
	switch {
	case d == nil:
		return Match{}
	case own != nil:
		return d.matchOwn(entries, *own)
	}
	return d.matchRule(entries)
}

func (d *domain) matchRule(entries []Entry) Match {
	values := make([]string, 0, usualEntries)
	at := &d.root
	for _, entry := range entries {
		at = at.child(entry)
		if at == nil {
			return Match{}
		}
		if at.shared {
			entry.Value = strings.TrimPrefix(at.id, entry.Key+"_")
		}
		values = append(values, d.keyPart(entry))
	}
	if at.rule == nil {
		return Match{}
	}
	m := at.rule.Match
	switch {
	case m.Kind == Unlimited:
	case slices.EqualFunc(entries, at.rule.Entries, sameKey) && !at.rule.sharesLimit:
		m.Key = keyOf(values)
	default:
		// Entries with other keys reach this limit too, through other rules or a wildcard in a key.
		m.Key = keyWithNames(entries, values)
		if m.Kind == Window {
			m.Limit = d.paths.limits[m.Unit]
		}
	}
	return m
}

func sameKey(a, b Entry) bool { return a.Key == b.Key }

// child returns the descriptor for an entry, or nil.
func (d *descriptor) child(entry Entry) *descriptor {
	id := make([]byte, 0, 256)
	id = append(id, entry.Key...)
	id = append(id, '_')
	id = append(id, entry.Value...)
	if exact := d.children[string(id)]; exact.isFor(entry.Key) {
		return exact
	}
	if wildcard := d.wildcardFor(entry.Key, id); wildcard != nil {
		return wildcard
	}
	if general := d.children[entry.Key]; general.isFor(entry.Key) {
		return general
	}
	return nil
}

// isFor reports whether d exists and may match an entry with the key. The id alone is ambiguous: a client could send
// user=id to get the rule for the key user_id instead of its own.
func (d *descriptor) isFor(key string) bool {
	return d != nil && (d.key == key || strings.Contains(d.key, "*"))
}

// wildcardFor returns the first wildcard among the children that matches id, or nil.
func (d *descriptor) wildcardFor(key string, id []byte) *descriptor {
	for _, wildcard := range d.wildcards {
		if wildcard.isFor(key) && wildcard.matches(id) {
			return wildcard
		}
	}
	return nil
}

// matches reports whether id fits a wildcard, in which each * stands for any text, even an empty one.
func (d *descriptor) matches(id []byte) bool {
	last := len(d.literals) - 1
	rest, ok := bytes.CutPrefix(id, d.literals[0])
	for i := 1; ok && i < last; i++ {
		_, rest, ok = bytes.Cut(rest, d.literals[i])
	}
	return ok && bytes.HasSuffix(rest, d.literals[last])
}

// matchOwn prefers the limit of the rules with the same keys. So the entries have one count, with or without own.
func (d *domain) matchOwn(entries []Entry, own Rate) Match {
	if !own.Unit.Valid() {
		return Match{Kind: BadUnit}
	}
	values := make([]string, 0, usualEntries)
	at := &d.paths
	for _, entry := range entries {
		values = append(values, d.keyPart(entry))
		if at != nil {
			at = at.next[entry.Key]
		}
	}
	m := Match{Kind: Window, Count: own.Count, Unit: own.Unit}
	if at != nil && at.limits[own.Unit] != "" {
		m.Limit = at.limits[own.Unit]
		m.Key = keyOf(values)
		return m
	}
	m.Limit = d.paths.limits[own.Unit]
	m.Key = keyWithNames(entries, values)
	return m
}

// keyPart returns the entry's value, or its digest. A single IPv4 address loses the /32 that Envoy's mask adds, so that
// it has the same key as in the middleware, and the one that an operator types to block it.
func (d *domain) keyPart(e Entry) string {
	if d.hashed[e.Key] {
		return keys.Digest(e.Value)
	}
	if e.Key == "masked_remote_address" && !strings.Contains(e.Value, ":") {
		return strings.TrimSuffix(e.Value, "/32")
	}
	return e.Value
}

// keyWithNames returns a key with the keys and the values of the entries, for a limit whose name lacks the keys.
func keyWithNames(entries []Entry, values []string) string {
	parts := make([]string, 0, 2*usualEntries)
	for i, entry := range entries {
		parts = append(parts, entry.Key, values[i])
	}
	return keyOf(parts)
}

// keyOf joins parts into a valid key. jatah.Key never returns what KeyPrefix makes of one plain part, so the
// substitutes for an empty or long key cannot be the keys of other parts.
func keyOf(parts []string) string {
	key := jatah.Key(parts...)
	switch {
	case key == "":
		return jatah.KeyPrefix("")
	case len(key) > jatah.MaxKey:
		return jatah.KeyPrefix(append([]string{"sha256:" + keys.Digest(key)}, cidr.Kept(key)...)...)
	}
	return key
}
