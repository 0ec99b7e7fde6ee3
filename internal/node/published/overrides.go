package published

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/wire"
)

// Override is an override that was set at run time. It is one entry of the register.
type Override struct {
	Limit string
	hybrid.Override
	By string
	At time.Time

	encoded []byte // what DecodeOverride has read; the register has the same bytes
}

// DecodedFrom reports whether o is the result of DecodeOverride for this value. o may be nil.
func (o *Override) DecodedFrom(value []byte) bool { return o != nil && bytes.Equal(o.encoded, value) }

// Ended reports whether the override has an end that is not after now.
func (o *Override) Ended(now time.Time) bool { return !o.Until.IsZero() && !o.Until.After(now) }

// Memory estimates the bytes that the override takes on each node: in the register, in Overrides and in the engine.
func (o *Override) Memory() int64 {
	const fixed, hiddenPlan, perRate = 1024, 1280, 256
	texts := len(o.Limit) + len(o.Key) + len(o.Prefix) + len(o.Plan) + len(o.Note) + len(o.By)
	size := fixed + 2*texts // each text is kept encoded and decoded
	if hasAmounts := !o.Block && o.Plan == ""; hasAmounts {
		size += hiddenPlan + perRate*len(o.Rates)
	}
	return int64(size)
}

// OverrideName returns the name in the register for the Key or Prefix of o. A key may be longer than a name.
func OverrideName(limit string, o hybrid.Override) string {
	sum := sha256.Sum256(wire.Marshal([]string{limit, o.Key, o.Prefix}))
	return cluster.BulkPrefix + base64.RawURLEncoding.EncodeToString(sum[:16])
}

// IsOverride reports whether a name of the register belongs to an override. No limit can have such a name.
func IsOverride(name string) bool { return strings.HasPrefix(name, cluster.BulkPrefix) }

// EncodeOverride returns the bytes of an override.
func EncodeOverride(o *Override) ([]byte, error) { return encode(o) }

// DecodeOverride reads the entry of a name.
func DecodeOverride(name string, value []byte) (*Override, error) {
	var o Override
	if err := decode(value, &o); err != nil {
		return nil, err
	}
	if OverrideName(o.Limit, o.Override) != name {
		return nil, fmt.Errorf("%w: the override has the name of another", wire.ErrMalformed)
	}
	o.encoded = value
	o.Until = o.Until.UTC()
	o.At = o.At.UTC()
	return &o, nil
}

// Overrides has the decoded overrides of the register, by their names. They must not be changed.
// The zero value is empty. It is safe for concurrent use.
type Overrides struct {
	mu      sync.Mutex
	byName  map[string]*Override
	byLimit map[string]map[*Override]struct{}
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
	}
	s.remove(name)
	if s.byLimit[o.Limit] == nil {
		s.byLimit[o.Limit] = map[*Override]struct{}{}
	}
	s.byName[name] = o
	s.byLimit[o.Limit][o] = struct{}{}
	s.memory += o.Memory()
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
	s.memory -= o.Memory()
	return o
}

// Of lists the overrides of a limit in no order. "" stands for all limits.
func (s *Overrides) Of(limit string) []*Override {
	s.mu.Lock()
	defer s.mu.Unlock()
	if limit == "" {
		return slices.Collect(maps.Values(s.byName))
	}
	return slices.Collect(maps.Keys(s.byLimit[limit]))
}

// Names lists all names in no order.
func (s *Overrides) Names() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.byName))
}

// Memory is the sum of [Override.Memory].
func (s *Overrides) Memory() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.memory
}
