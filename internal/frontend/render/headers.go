package render

import (
	"strconv"
	"time"
	"unsafe"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/core"
	"github.com/jatah-io/jatah/internal/lib/limitheaders"
	"github.com/jatah-io/jatah/internal/lib/web"
)

// Item is one limit's definition for a key, with its decision.
type Item struct {
	Limit    *Fixed
	Decision *core.Decision
}

// block holds Values and their usual text in one allocation.
type block struct {
	vals limitheaders.Values
	text [64]byte
}

// HeaderSet renders the header values of one response. Call Begin first. It is not safe for concurrent use.
type HeaderSet struct {
	vals *limitheaders.Values
	free []byte // empty, with the capacity that no value uses yet
}

// set gives a field the text that was appended to s.free.
func (s *HeaderSet) set(field int, text []byte) {
	s.vals[field] = unsafe.String(unsafe.SliceData(text), len(text)) // later values are written behind it
	s.free = text[len(text):]
}

// Values returns the values. They belong to the caller.
func (s *HeaderSet) Values() *limitheaders.Values { return s.vals }

// Begin resets the HeaderSet. length is the Content-Length, or -1 for none. retry is the Retry-After, or 0 or
// jatah.Never for none.
func (s *HeaderSet) Begin(length int, retry time.Duration) {
	to := new(block)
	s.vals, s.free = &to.vals, to.text[:0]
	if length >= 0 {
		s.set(limitheaders.Length, strconv.AppendInt(s.free, int64(length), 10))
	}
	if retry > 0 && retry != bucket.Never {
		s.set(limitheaders.RetryAfter, strconv.AppendInt(s.free, max(1, web.CeilSeconds(retry)), 10))
	}
}

// Add renders the limits. Call it once after Begin. The lists get the tightest item of each name. The other fields get
// the tightest item of all. now returns the time of the decision.
func (s *HeaderSet) Add(o limitheaders.Options, now func() time.Time, items ...Item) {
	if len(items) == 0 {
		return
	}
	one := items[0]
	for _, item := range items[1:] {
		if item.Tighter(one) {
			one = item
		}
	}
	if !o.OmitRateLimit || o.Legacy {
		s.addLists(items, one.Limit, o.OmitRateLimit)
	}
	if o.OmitXRateLimit && !o.Legacy {
		return
	}
	s.vals[limitheaders.Limit] = one.Limit.limit
	s.addRemaining(o, now, one.Decision)
}

// addRemaining renders the Remaining and Reset fields.
func (s *HeaderSet) addRemaining(o limitheaders.Options, now func() time.Time, d *core.Decision) {
	if d.Guessed {
		return
	}
	s.set(limitheaders.Remaining, strconv.AppendInt(s.free, d.Remaining, 10))
	wait := resetOf(d)
	if wait == bucket.Never {
		return
	}
	seconds := web.CeilSeconds(wait)
	if o.ResetEpoch {
		seconds = now().Add(wait).Add(time.Second - 1).Unix()
	}
	s.set(limitheaders.Reset, strconv.AppendInt(s.free, seconds, 10))
}

// addLists renders RateLimit and RateLimit-Policy, or only the latter in its legacy form.
func (s *HeaderSet) addLists(items []Item, tightest *Fixed, legacy bool) {
	list := s.free
	for i, item := range items {
		if len(items) > 1 && superseded(items, i) {
			continue
		}
		if policy := &s.vals[limitheaders.Policy]; *policy == "" {
			*policy = item.Limit.policy
		} else {
			*policy = *policy + ", " + item.Limit.policy
		}
		if legacy || item.Decision.Guessed {
			continue
		}
		if len(list) > 0 {
			list = append(list, ", "...)
		}
		list = appendRemaining(append(list, item.Limit.item...), item.Decision)
	}
	s.set(limitheaders.RateLimit, list)
	if legacy {
		s.vals[limitheaders.Policy] = limitheaders.LegacyPolicy(s.vals[limitheaders.Policy], tightest.policy, tightest.limit)
	}
}

// superseded reports whether a tighter item of the same limit replaces item i. A limit used with two keys is listed
// once, because clients identify an item by its name.
func superseded(items []Item, i int) bool {
	for j := range items {
		if j == i || items[j].Limit.Name != items[i].Limit.Name {
			continue
		}
		winsTie := j < i && !items[i].Tighter(items[j])
		if winsTie || items[j].Tighter(items[i]) {
			return true
		}
	}
	return false
}

// Tighter reports whether an item restricts the client more than the other one. A limit in dry run restricts nobody,
// so it gives way to an enforced limit, unless its parent has denied.
func (i Item) Tighter(than Item) bool {
	if i.Advisory() != than.Advisory() {
		return than.Advisory()
	}
	return tighter(i.Decision, than.Decision)
}

// Advisory reports whether the item's limit is in dry run, and no parent has denied. Such an item must get no headers,
// because a client that obeys them would slow down as if the limit were enforced.
func (i Item) Advisory() bool { return i.Limit.DryRun && i.Decision.OK }

// tighter reports whether d restricts the client more than the other decision. A denial beats an admission. Among
// denials the longer wait wins. Among admissions the smaller Remaining wins, and then the longer wait.
func tighter(d, than *core.Decision) bool {
	switch {
	case d.OK != than.OK:
		return than.OK
	case d.OK && d.Remaining == than.Remaining:
		return knownRefill(d) > knownRefill(than)
	case d.OK:
		return d.Remaining < than.Remaining
	}
	return d.RetryAfter > than.RetryAfter
}

// knownRefill is 0 for permits, so that they do not hide the wait of a rate.
func knownRefill(d *core.Decision) time.Duration {
	if d.RefillAfter == bucket.Never {
		return 0
	}
	return d.RefillAfter
}
