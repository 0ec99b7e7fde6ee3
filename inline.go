package jatah

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node/costs"
	"github.com/jatah-io/jatah/internal/words"
)

// Anybody who may take can write a definition. These bounds keep such a caller from holding memory for years.
const (
	maxDefinition  = 256 // bytes
	maxInlineRates = 8
	longestInline  = 70 * 24 * time.Hour
)

// Resolve returns the Limiter for the name of a limit, or for a definition such as "100/min,burst=20".
//
// A definition has the grammar of the flag --limit, and no node needs to know it beforehand. All spellings of one
// definition share their keys, on all nodes. Different definitions share nothing. The Limiter may be kept.
// Resolve is also cheap enough for each request. See docs/how-to/limit-in-the-request.md.
//
// The error is ErrUnknownLimit for a name, and ErrLimit for a wrong definition. It is ErrOverflow if this node has
// seen 10 000 other definitions in the last minute, or as many as an 8th of Config.MaxMemory holds.
func (n *Node) Resolve(limit string) (*Limiter, error) {
	if l, ok := n.limiters.Load(limit); ok {
		return l, nil
	}
	if l, ok := n.parts.Engine.FindInline(limit).(*Limiter); ok {
		return l, nil
	}
	return n.defineInline(limit, n.parts.Engine.DefineInline)
}

// Preview is like [Node.Resolve], but the node keeps nothing of a new definition. So a caller who may only look cannot
// use up the room for definitions. Use the Limiter for Limit, Peek and Reset, and not to take.
func (n *Node) Preview(limit string) (*Limiter, error) {
	if l, ok := n.limiters.Load(limit); ok {
		return l, nil
	}
	return n.defineInline(limit, n.parts.Engine.PreviewInline)
}

// definer is hybrid.Engine.DefineInline or PreviewInline.
type definer func(text string, s hybrid.Spec, wrap func(*hybrid.Limit) any) (handle any, err error)

func (n *Node) defineInline(limit string, define definer) (*Limiter, error) {
	text := strings.Clone(limit) // the caller's text may lie in a buffer
	if !words.MeantAsDefinition(text) {
		return nil, fmt.Errorf("%w: %.80q", ErrUnknownLimit, text)
	}
	l, s, err := parseLimit(text)
	if err != nil {
		return nil, err
	}
	handle, err := define(text, s, func(h *hybrid.Limit) any {
		x := newLimiter(h, n.parts.Engine.Now, n.cfg.slack())
		x.costs.Store(costs.New(l.Costs))
		if n.parts.Leaving.Load() {
			x.endWaits()
		}
		return x
	})
	x, _ := handle.(*Limiter)
	return x, err
}

// inlineSpecs lists the limits that recent requests have defined, in no order.
func (n *Node) inlineSpecs() (specs []hybrid.Spec) {
	for _, l := range n.parts.Engine.InlineHandles() {
		specs = append(specs, l.(*Limiter).limit.Spec())
	}
	return specs
}

// ParseLimit reads a definition such as "100/min,burst=20", as [Node.Resolve] does. The Name of the result is the
// canonical spelling. The error wraps ErrLimit.
func ParseLimit(text string) (Limit, error) {
	l, _, err := parseLimit(text)
	return l, err
}

// parseLimit is ParseLimit that also returns the definition for the engine.
func parseLimit(text string) (l Limit, s hybrid.Spec, err error) {
	bad := func(field, problem string) {
		if err == nil {
			err = fmt.Errorf("%w %.80q: %s", ErrLimit, text, strings.TrimPrefix(field+": "+problem, ": "))
		}
	}
	// The text goes into HTTP headers.
	odd := func(r rune) bool { return r < ' ' || r > '~' || strings.ContainsRune(`"\;`, r) }
	if len(text) > maxDefinition || strings.ContainsFunc(text, odd) {
		bad("", fmt.Sprintf(`write at most %d ASCII characters, without " \ and ;`, maxDefinition))
		return l, s, err
	}
	fields := l.fields()
	for _, o := range words.Options(text, slices.Sorted(maps.Keys(fields)), bad) {
		if err := setField(fields[o.Name], o.Value); err != nil {
			bad(o.Name, strings.TrimPrefix(strings.TrimPrefix(err.Error(), "bucket: "), ErrLimit.Error()+": "))
		}
	}
	if l.Rate == (Rate{}) && l.Rates == nil && l.Algorithm != Concurrency {
		bad("", "the rate is missing: begin with it, as in 100/min,burst=20")
	}
	if len(l.Rates) > maxInlineRates {
		bad("rates", fmt.Sprintf("for more than %d, define the limit under a name", maxInlineRates))
	}
	if err != nil {
		return l, s, err
	}
	l.Name = text
	l.normalize()
	if s, err = l.compile(); err != nil {
		return l, s, err
	}
	rule, _ := s.Compile() // s has been checked
	if !rule.DenyAll() && l.Algorithm != Concurrency && rule.Memory() > longestInline || s.TTL > longestInline {
		bad("", "a use would count for more than 70 days: define such a limit under a name")
	}
	if l.MaxLog > bucket.DefaultMaxLog {
		bad("max_log", fmt.Sprintf("for more than %d, define the limit under a name", bucket.DefaultMaxLog))
	}
	l.Name = l.canonical(rule)
	s.Name = l.Name
	if len(l.Name) > maxDefinition { // answers show this spelling, and callers may send it back
		bad("", fmt.Sprintf("written in full, it has more than %d characters: define it under a name", maxDefinition))
	}
	return l, s, err
}

// fields has a pointer for each option of a definition.
func (l *Limit) fields() map[string]any {
	return map[string]any{
		"rate": &l.Rate, "rates": &l.Rates, "burst": &l.Burst, "algorithm": &l.Algorithm,
		"mode": &l.Mode, "overshoot": &l.Overshoot, "fallback": &l.Fallback, "dry_run": &l.DryRun,
		"calendar": &l.Calendar, "timezone": &l.Timezone, "queue": &l.Queue, "max_wait": &l.MaxWait,
		"burst_rate": &l.BurstRate, "burst_threshold": &l.BurstThreshold, "burst_time": &l.BurstTime,
		"max_log": &l.MaxLog, "max": &l.Max, "ttl": &l.TTL, "parent": &l.Parent, "costs": &l.Costs,
	}
}

func setField(field any, text string) (err error) {
	if text == "" {
		return errors.New("the value is missing")
	}
	switch f := field.(type) {
	case *string:
		*f = text
	case *bool:
		*f, err = words.ParseBool(text)
	case *int64:
		*f, err = words.ParseWhole(text, 1)
	case *int:
		n, err := words.ParseWhole(text, 1)
		*f = int(min(n, 1<<30))
		return err
	case *float64:
		if *f, err = strconv.ParseFloat(text, 64); err != nil {
			return fmt.Errorf("%q is not a number: write a fraction, such as 0.1", text)
		}
	case *time.Duration:
		*f, err = bucket.ParseDuration(text)
	case *Rate:
		*f, err = bucket.ParseRate(text)
	case *[]Rate:
		rate, err := bucket.ParseRate(text)
		*f = append(*f, rate)
		return err
	case *Mode:
		err = f.UnmarshalText([]byte(text))
	case *Fallback:
		err = f.UnmarshalText([]byte(text))
	case *map[string]int64:
		*f, err = words.Costs(text)
	}
	return err
}

// canonical writes a definition with its options in a fixed order, and without those that have their default.
// The text names the limit's records on all nodes and in state files, so its form must not change.
func (l *Limit) canonical(rule *bucket.Rule) string {
	text := rule.String()
	add := func(set bool, name string, value any) {
		if set {
			text += fmt.Sprintf(",%s=%v", name, value)
		}
	}
	var routes []string
	for _, route := range slices.Sorted(maps.Keys(l.Costs)) {
		routes = append(routes, fmt.Sprintf("%s:%d", route, l.Costs[route]))
	}
	add(l.TTL != 0 && l.TTL != hybrid.DefaultTTL, "ttl", l.TTL)
	add(l.Mode != Hybrid, "mode", l.Mode)
	add(l.Overshoot != 0, "overshoot", l.Overshoot)
	add(l.Fallback != FallbackShare, "fallback", l.Fallback)
	add(l.DryRun, "dry_run", true)
	add(l.Parent != "", "parent", l.Parent)
	add(len(routes) > 0, "costs", strings.Join(routes, "|"))
	return strings.ReplaceAll(text, "µ", "u")
}

// normalize removes the differences between definitions that decide alike: the order of rates, and written defaults.
func (l *Limit) normalize() {
	if l.Timezone == "UTC" && l.Calendar != "" {
		l.Timezone = ""
	}
	if l.MaxLog == bucket.DefaultMaxLog && l.Algorithm == SlidingLog {
		l.MaxLog = 0
	}
	if l.Mode == Strict && (l.Queue > 0 || l.MaxWait > 0) { // a queue is strict anyway
		l.Mode = Hybrid
	}
	rates := l.Rates
	if len(rates) > 0 && l.Burst != 0 && l.Burst != rates[0].Count { // the burst belongs to the first rate
		rates = rates[1:]
	} else if len(rates) > 1 {
		l.Burst = 0
	}
	slices.SortFunc(rates, func(a, b Rate) int {
		return cmp.Or(cmp.Compare(a.Per, b.Per), cmp.Compare(a.Count, b.Count))
	})
}
