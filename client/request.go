package client

import (
	"encoding/json"
	"fmt"
	"strconv"
)

// A Key identifies whose usage is counted. It has one or more parts, such as Key{"tenant-7", "alice"}, and is the same
// key as jatah.Key returns for these parts. It may hold any bytes, at most 1024 in all.
type Key []string

// String returns the quoted parts, for display.
func (k Key) String() string {
	if len(k) == 1 {
		return strconv.Quote(k[0])
	}
	return fmt.Sprintf("%q", []string(k))
}

// MarshalJSON encodes a key of one part as a string, and any other as an array. Invalid UTF-8 becomes U+FFFD.
func (k Key) MarshalJSON() ([]byte, error) {
	if len(k) == 1 {
		return json.Marshal(k[0])
	}
	return json.Marshal([]string(k))
}

// UnmarshalJSON decodes a key from a string or an array.
func (k *Key) UnmarshalJSON(data []byte) error {
	if len(data) > 0 && data[0] == '"' {
		*k = Key{""}
		return json.Unmarshal(data, &(*k)[0])
	}
	return json.Unmarshal(data, (*[]string)(k))
}

// exactKey is a Key in a request. Its JSON keeps invalid UTF-8, so that different bytes stay different keys.
type exactKey Key

func (k exactKey) MarshalJSON() ([]byte, error) {
	if len(k) == 1 {
		return appendString(make([]byte, 0, len(k[0])+2), k[0]), nil
	}
	b := []byte{'['}
	for i, part := range k {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendString(b, part)
	}
	return append(b, ']'), nil
}

func appendString(b []byte, s string) []byte {
	b = append(b, '"')
	for _, c := range []byte(s) {
		if c < ' ' || c == '"' || c == '\\' {
			b = fmt.Appendf(b, `\u%04x`, c)
		} else {
			b = append(b, c)
		}
	}
	return append(b, '"')
}

// A Request is one take of [Client.TakeAll], [Client.Batch] or [Client.ReserveAll].
type Request struct {
	Limiter *Limiter // must not be nil
	Key     Key
	Cost    int64 // in tokens; 0 only checks the key
}

// requestBody is the body of a call about one key.
type requestBody struct {
	Limit    string   `json:"limit"`
	Key      exactKey `json:"key"`
	Cost     *int64   `json:"cost,omitempty"`
	Route    string   `json:"route,omitempty"`
	PlanName string   `json:"plan,omitempty"`
	Plan

	Permit string `json:"permit,omitempty"`
	TTL    int64  `json:"ttl_ms,omitempty"`

	// A refund of a place in a queue describes the take that it undoes.
	Ago        *int64 `json:"ago_ms,omitempty"`
	ResetAfter *int64 `json:"reset_after_ms,omitempty"`
	Delay      *int64 `json:"delay_ms,omitempty"`
}

// body returns the body of a take. The node rejects one that has both a route and a cost.
func (r Request) body() *requestBody {
	l := r.Limiter
	body := &requestBody{Limit: l.name, Key: exactKey(r.Key), Route: l.route, PlanName: l.plan, Plan: l.quota}
	if l.route == "" || r.Cost != 0 {
		body.Cost = &r.Cost
	}
	return body
}

// takesBody is the body of a call about several keys.
type takesBody struct {
	Takes []json.RawMessage `json:"takes"`
	TTL   int64             `json:"ttl_ms,omitempty"`
}

func encodeTakes(reqs []Request) []json.RawMessage {
	takes := make([]json.RawMessage, len(reqs))
	for i, r := range reqs {
		takes[i] = encode(r.body())
	}
	return takes
}

// encode marshals a body that consists of strings and integers, which cannot fail.
func encode(body any) []byte {
	data, _ := json.Marshal(body)
	return data
}
