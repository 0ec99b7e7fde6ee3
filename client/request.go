package client

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strconv"
)

// Key names whose usage is counted. It has one or more parts, such as Key{"tenant-7", "alice"}. Different lists never
// collide, and Key{"a"} is the key "a". It may hold any bytes, at most 1024 in all.
type Key []string

// Request is one take, refund or charge.
type Request struct {
	Limit string
	Key   Key
	Cost  int64  // tokens; 0 only checks the key
	Route string // takes the cost from the limit's definition; Cost must be 0 then
	Plan  string // the key's plan; optional

	// Amounts replace those of the limit or plan; optional. The key keeps what it has used.
	Amounts Plan

	take string // more JSON fields, which describe the take that a refund undoes
}

// appendRequest writes a request as the API reads it.
func appendRequest(b []byte, r *Request) ([]byte, error) {
	b = appendLimitKey(b, r.Limit, r.Key)
	switch {
	case r.Route == "":
		b = append(b, `,"cost":`...)
		b = strconv.AppendInt(b, r.Cost, 10)
	case r.Cost != 0:
		return b, errorf("the request has both the cost %d and the route %q; give it one of them",
			r.Cost, r.Route)
	default:
		b = append(b, `,"route":`...)
		b = appendString(b, r.Route)
	}
	b = appendAmounts(b, r)
	return append(append(b, r.take...), '}'), nil
}

// appendAmounts writes the plan and the amounts of a request, as far as it has them.
func appendAmounts(b []byte, r *Request) []byte {
	if r.Plan != "" {
		b = append(b, `,"plan":`...)
		b = appendString(b, r.Plan)
	}
	if r.Amounts.isZero() {
		return b
	}
	object, _ := json.Marshal(r.Amounts) // strings and numbers cannot fail
	return append(append(b, ','), object[1:len(object)-1]...)
}

func (p *Plan) isZero() bool {
	return p.Rate == "" && len(p.Rates) == 0 && p.Burst == nil && p.Max == 0 && p.BillingDay == 0
}

// query writes the limit, key, plan and amounts of a request for a URL.
func (r *Request) query() string {
	q := url.Values{"limit": {r.Limit}, "key": r.Key, "rates": r.Amounts.Rates}
	set := func(given bool, name string, value any) {
		if given {
			q.Set(name, fmt.Sprint(value))
		}
	}
	a := &r.Amounts
	set(r.Plan != "", "plan", r.Plan)
	set(a.Rate != "", "rate", a.Rate)
	set(a.Max != 0, "max", a.Max)
	set(a.BillingDay != 0, "billing_day", a.BillingDay)
	if a.Burst != nil {
		q.Set("burst", strconv.FormatInt(*a.Burst, 10))
	}
	return q.Encode()
}

// appendLimitKey writes the beginning of an object.
func appendLimitKey(b []byte, limit string, key Key) []byte {
	b = append(b, `{"limit":`...)
	b = appendString(b, limit)
	b = append(b, `,"key":`...)
	if len(key) == 1 {
		return appendString(b, key[0])
	}
	b = append(b, '[')
	for i, part := range key {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendString(b, part)
	}
	return append(b, ']')
}

// appendString writes a JSON string. Unlike encoding/json it keeps invalid UTF-8, so that different bytes stay
// different keys.
func appendString(b []byte, s string) []byte {
	const hex = "0123456789abcdef"
	b = append(b, '"')
	from := 0
	for i := 0; i < len(s); i++ {
		c := s[i]
		if c >= ' ' && c != '"' && c != '\\' {
			continue
		}
		b = append(b, s[from:i]...)
		from = i + 1
		if c < ' ' {
			b = append(b, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		} else {
			b = append(b, '\\', c)
		}
	}
	return append(append(b, s[from:]...), '"')
}

// UnmarshalJSON reads a key from a string or an array. Invalid UTF-8 comes back as U+FFFD.
func (k *Key) UnmarshalJSON(b []byte) error {
	if len(b) > 0 && b[0] == '"' {
		*k = Key{""}
		return json.Unmarshal(b, &(*k)[0])
	}
	var parts []string
	err := json.Unmarshal(b, &parts)
	*k = parts
	return err
}

// MarshalJSON writes a key as the API takes it.
func (k Key) MarshalJSON() ([]byte, error) {
	if len(k) == 1 {
		return json.Marshal(k[0])
	}
	return json.Marshal([]string(k))
}

// String returns the quoted parts, for display.
func (k Key) String() string {
	if len(k) == 1 {
		return strconv.Quote(k[0])
	}
	return fmt.Sprintf("%q", []string(k))
}
