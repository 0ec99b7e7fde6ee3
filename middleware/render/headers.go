package render

import (
	"net/http"
	"time"
	"unsafe"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/core"
)

// HeaderOptions selects the fields. The zero value selects all but the legacy fields.
type HeaderOptions struct {
	OmitRateLimit  bool // RateLimit and RateLimit-Policy
	OmitXRateLimit bool // X-RateLimit-Limit, -Remaining, -Reset
	Legacy         bool // with RateLimit-Limit, -Remaining, -Reset
	ResetEpoch     bool // resets are Unix times in seconds, not seconds from now
}

// Item is one limit's definition for a key, with its decision.
type Item struct {
	Limit    *Fixed
	Decision *core.Decision
}

// These are the indexes of Values.
const (
	Length     = iota // Content-Length
	RetryAfter        // Retry-After
	RateLimit         // RateLimit
	Policy            // RateLimit-Policy
	Limit             // X-RateLimit-Limit, RateLimit-Limit
	Remaining         // X-RateLimit-Remaining, RateLimit-Remaining
	Reset             // X-RateLimit-Reset, RateLimit-Reset
	Num
)

// Names holds canonical header names, ready for use as map keys. XNames and LegacyNames hold the rest.
var Names = [Limit]string{
	Length: "Content-Length", RetryAfter: "Retry-After", RateLimit: "Ratelimit", Policy: "Ratelimit-Policy",
}

// XNames and LegacyNames are the names of Limit, Remaining and Reset, which have the same values in both sets.
var (
	XNames      = [Num - Limit]string{"X-Ratelimit-Limit", "X-Ratelimit-Remaining", "X-Ratelimit-Reset"}
	LegacyNames = [Num - Limit]string{"Ratelimit-Limit", "Ratelimit-Remaining", "Ratelimit-Reset"}
)

// Values holds the header values of one response. Empty values are not sent.
type Values [Num]string

// block holds Values and their usual text in one allocation.
type block struct {
	vals Values
	text [64]byte
}

// HeaderSet renders the header values of one response. Call Begin first. It is not safe for concurrent use.
type HeaderSet struct {
	vals *Values
	free []byte // empty, with the capacity that no value uses yet
}

// set gives a field the text that was appended to s.free.
func (s *HeaderSet) set(field int, text []byte) {
	s.vals[field] = unsafe.String(unsafe.SliceData(text), len(text)) // later values are written behind it
	s.free = text[len(text):]
}

// Values returns the values. They belong to the caller.
func (s *HeaderSet) Values() *Values { return s.vals }

// Begin resets the HeaderSet. length is the Content-Length, or -1 for none. retry is the Retry-After, or 0 or
// jatah.Never for none.
func (s *HeaderSet) Begin(length int, retry time.Duration) {
	to := new(block)
	s.vals, s.free = &to.vals, to.text[:0]
	if length >= 0 {
		s.set(Length, appendInt(s.free, int64(length)))
	}
	if retry > 0 && retry != bucket.Never {
		s.set(RetryAfter, appendInt(s.free, max(1, CeilSeconds(retry))))
	}
}

// Add renders the limits. Call it once after Begin. The lists get the tightest item of each name. The other fields get
// the tightest item of all. now returns the time of the decision.
func (s *HeaderSet) Add(o HeaderOptions, now func() time.Time, items ...Item) {
	if len(items) == 0 {
		return
	}
	if !o.OmitRateLimit {
		s.addLists(items)
	}
	if o.OmitXRateLimit && !o.Legacy {
		return
	}
	one := items[0]
	for _, item := range items[1:] {
		if item.Tighter(one) {
			one = item
		}
	}
	s.vals[Limit] = one.Limit.limit
	s.addRemaining(o, now, one.Decision)
}

// addRemaining renders the Remaining and Reset fields.
func (s *HeaderSet) addRemaining(o HeaderOptions, now func() time.Time, d *core.Decision) {
	if d.Guessed {
		return
	}
	s.set(Remaining, appendInt(s.free, d.Remaining))
	wait := resetOf(d)
	if wait == bucket.Never {
		return
	}
	seconds := CeilSeconds(wait)
	if o.ResetEpoch {
		seconds = now().Add(wait).Add(time.Second - 1).Unix()
	}
	s.set(Reset, appendInt(s.free, seconds))
}

func (s *HeaderSet) addLists(items []Item) {
	list := s.free
	for i, item := range items {
		if len(items) > 1 && superseded(items, i) {
			continue
		}
		if s.vals[Policy] == "" {
			s.vals[Policy] = item.Limit.policy
		} else {
			s.vals[Policy] = s.vals[Policy] + ", " + item.Limit.policy
		}
		if item.Decision.Guessed {
			continue
		}
		if len(list) > 0 {
			list = append(list, ", "...)
		}
		list = appendRemaining(append(list, item.Limit.item...), item.Decision)
	}
	s.set(RateLimit, list)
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

// Put sets the fields and replaces existing ones. The header map shares the values, so do not change them in place.
func (v *Values) Put(head http.Header, o HeaderOptions) {
	for i, name := range &Names {
		if v[i] != "" {
			head[name] = v[i : i+1 : i+1]
		}
	}
	if !o.OmitXRateLimit {
		v.put(head, &XNames)
	}
	if o.Legacy {
		v.put(head, &LegacyNames)
	}
}

func (v *Values) put(head http.Header, names *[Num - Limit]string) {
	for i, name := range names {
		if at := Limit + i; v[at] != "" {
			head[name] = v[at : at+1 : at+1]
		}
	}
}
