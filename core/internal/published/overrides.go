package published

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/jatah-io/jatah/internal/display"
	"github.com/jatah-io/jatah/internal/lib/cidr"
	"github.com/jatah-io/jatah/internal/lib/replicated"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/spec"
)

// Override is an override that was set at run time. It is one entry of the register, or displaced by one.
type Override struct {
	Limit string
	spec.Override
	By string
	At time.Time

	displaced *Override // see [Override.Displaced]
	encoded   []byte    // what DecodeOverride has read; the register has the same bytes
}

// DecodedFrom reports whether o is the result of DecodeOverride for this value. o may be nil.
func (o *Override) DecodedFrom(value []byte) bool { return o != nil && bytes.Equal(o.encoded, value) }

// Ended reports whether the override has an end that is not after now.
func (o *Override) Ended(now time.Time) bool { return o.Timed() && !o.Until.After(now) }

// Compare orders overrides by limit, and then by key or prefix. A prefix comes before a key of the same text, a
// block before the other overrides of its key or prefix, and a permanent one before the timed one.
func (o *Override) Compare(other *Override) int {
	if o.Limit != other.Limit {
		return strings.Compare(o.Limit, other.Limit)
	}
	if order := strings.Compare(cmp.Or(o.Key, o.Prefix), cmp.Or(other.Key, other.Prefix)); order != 0 {
		return order
	}
	return cmp.Or(strings.Compare(o.Key, other.Key), strings.Compare(spec.Kind(o.Block), spec.Kind(other.Block)),
		display.TrueFirst(!o.Timed(), !other.Timed()))
}

// ownMemory estimates the bytes that the override takes on each node: in the register, in Overrides and in the engine.
func (o *Override) ownMemory() int64 {
	const fixed, perRate = 1024, 64
	texts := len(o.Limit) + len(o.Key) + len(o.Prefix) + len(o.Plan) + len(o.Note) + len(o.By)
	return int64(fixed + 2*texts + perRate*len(o.Rates)) // each text is kept encoded and decoded
}

// variant returns an id for the handle that the engine makes for the override, and an estimate of its bytes.
// Overrides of one limit share the handle if they have the same quota, or the same Plan. A block has none.
func (o *Override) variant() (id string, memory int64) {
	const fixed, perRate = 1408, 256
	if o.Block {
		return "", 0
	}
	return fmt.Sprintf("%q%q%v%v,%d,%d", o.Limit, o.Plan, o.Rate, o.Rates, o.Burst, o.Max),
		int64(fixed + len(o.Limit) + len(o.Plan) + perRate*len(o.Rates))
}

// quotaRefs counts the overrides that use each quota.
type quotaRefs map[string]int

// count adds the overrides of an entry if n is 1, or removes them if n is -1. It returns the change of their bytes.
func (refs quotaRefs) count(entry *Override, n int) (growth int64) {
	for o := range entry.Both() {
		id, quotaMemory := o.variant()
		growth += int64(n) * o.ownMemory()
		if isFirstOrLast := refs[id] == 0 || refs[id]+n == 0; isFirstOrLast {
			growth += int64(n) * quotaMemory
		}
		if refs[id] += n; refs[id] == 0 {
			delete(refs, id)
		}
	}
	return growth
}

// OverrideName returns the name in the register for the Key, Prefix and Block of o. It is a hash, because a key may
// be longer than a name. All spellings of a network have the same name.
func OverrideName(limit string, o spec.Override) string {
	parts := []string{limit, cidr.Canonical(o.Key), o.Prefix}
	if o.Block {
		parts = append(parts, "block")
	}
	sum := sha256.Sum256(wire.Marshal(parts))
	return replicated.BulkPrefix + base64.RawURLEncoding.EncodeToString(sum[:16])
}

// IsOverride reports whether a name of the register belongs to an override. No limit can have such a name.
func IsOverride(name string) bool { return strings.HasPrefix(name, replicated.BulkPrefix) }

// EncodeOverride returns the bytes of an entry.
func EncodeOverride(o *Override) (value []byte, err error) {
	for each := range o.Both() {
		if value, err = encode(each, value); err != nil {
			return nil, err
		}
	}
	return value, nil
}

// DecodeOverride reads the entry of a name.
func DecodeOverride(name string, value []byte) (*Override, error) {
	o, displaced, err := decodeOne(name, value)
	if err == nil && displaced != nil {
		o.displaced, _, err = decodeOne(name, displaced)
	}
	if err != nil {
		return nil, err
	}
	return o, nil
}

// decodeOne reads an override, and returns the bytes of the one that it has displaced, or nil.
func decodeOne(name string, value []byte) (_ *Override, displaced []byte, err error) {
	var o Override
	if displaced, err = decode(value, &o); err != nil {
		return nil, nil, err
	}
	if OverrideName(o.Limit, o.Override) != name {
		return nil, nil, fmt.Errorf("%w: the override is stored under the wrong name", wire.ErrMalformed)
	}
	o.encoded = value
	o.Until = o.Until.UTC()
	o.At = o.At.UTC()
	return &o, displaced, nil
}

// Overrides has the decoded entries of the register, by their names. They must not be changed.
// The zero value is empty. It is safe for concurrent use.
type Overrides struct {
	mu      sync.Mutex
	byName  map[string]*Override
	byLimit map[string]map[*Override]struct{}
	sorted  []*Override // all of them; nil after a change
	timed   []*Override // the timed ones of sorted
	refs    quotaRefs
	memory  int64
}

// Get returns the override of a name, or nil.
func (s *Overrides) Get(name string) *Override {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byName[name]
}

// Put stores the override of a name.
func (s *Overrides) Put(name string, o *Override) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byName == nil {
		s.byName = map[string]*Override{}
		s.byLimit = map[string]map[*Override]struct{}{}
		s.refs = quotaRefs{}
	}
	s.remove(name)
	if s.byLimit[o.Limit] == nil {
		s.byLimit[o.Limit] = map[*Override]struct{}{}
	}
	s.byName[name] = o
	s.byLimit[o.Limit][o] = struct{}{}
	s.sorted = nil
	s.memory += s.refs.count(o, 1)
}

// Remove drops the override of a name, and returns it or nil.
func (s *Overrides) Remove(name string) *Override {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.remove(name)
}

func (s *Overrides) remove(name string) *Override {
	o := s.byName[name]
	if o == nil {
		return nil
	}
	delete(s.byName, name)
	delete(s.byLimit[o.Limit], o)
	if len(s.byLimit[o.Limit]) == 0 {
		delete(s.byLimit, o.Limit)
	}
	s.sorted = nil
	s.memory += s.refs.count(o, -1)
	return o
}

// Of lists the overrides of a limit in no order.
func (s *Overrides) Of(limit string) []*Override {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.byLimit[limit]))
}

// Ended lists the names of the entries whose timed override has ended, in no order.
func (s *Overrides) Ended(now time.Time) (names []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, o := range s.byName {
		if o.Ended(now) {
			names = append(names, name)
		}
	}
	return names
}

// Sorted lists the entries of a limit in the order of [Override.Compare], and separately the timed ones among them.
// "" stands for all limits. The lists must not be changed.
func (s *Overrides) Sorted(limit string) (all, timed []*Override) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sorted == nil {
		s.sorted, s.timed = slices.SortedFunc(maps.Values(s.byName), (*Override).Compare), nil
		for _, o := range s.sorted {
			if o.Timed() {
				s.timed = append(s.timed, o)
			}
		}
	}
	return ofLimit(s.sorted, limit), ofLimit(s.timed, limit)
}

func ofLimit(sorted []*Override, limit string) []*Override {
	if limit == "" {
		return sorted
	}
	from := sort.Search(len(sorted), func(i int) bool { return sorted[i].Limit >= limit })
	to := sort.Search(len(sorted), func(i int) bool { return sorted[i].Limit > limit })
	return sorted[from:to]
}

// Names lists all names in no order.
func (s *Overrides) Names() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.byName))
}

// Growth returns how much Memory would grow with a Put of these overrides.
func (s *Overrides) Growth(byName map[string]*Override) (growth int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	refs := quotaRefs{} // a copy of the counts that may change
	for name, o := range byName {
		for _, entry := range []*Override{o, s.byName[name]} {
			for affected := range entry.Both() {
				id, _ := affected.variant()
				refs[id] = s.refs[id]
			}
		}
	}
	for name, o := range byName {
		growth += refs.count(o, 1)
		growth += refs.count(s.byName[name], -1)
	}
	return growth
}

// Memory estimates the bytes that the overrides take on each node.
func (s *Overrides) Memory() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.memory
}
