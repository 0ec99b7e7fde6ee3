package bodies

import (
	"net/url"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/lib/web"
)

// A KeyPage is one page of GET /v1/keys. Any page may be short or empty.
type KeyPage struct {
	Limit   string     `json:"limit"`
	Keys    []KeyUsage `json:"keys"`
	Next    string     `json:"next"`    // the cursor of the next page; "" on the last
	Missing []string   `json:"missing"` // in split mode, unresponsive members whose shares are not included

	Truncated bool `json:"truncated,omitempty"` // more keys are above the percentage, but none is fuller
}

// KeyUsage describes a key that is not full, in tokens or permits.
type KeyUsage struct {
	Key        client.Key `json:"key"`
	KeyQuery   string     `json:"key_query,omitempty"` // the key as a URL query, if it is not valid UTF-8
	Plan       string     `json:"plan,omitempty"`
	Used       int64      `json:"used"`
	Remaining  int64      `json:"remaining"`
	Burst      int64      `json:"burst"`
	ResetAfter web.Millis `json:"reset_after_ms"` // the time until the key is full; Never while it holds permits

	ResetAt time.Time          `json:"reset_at,omitzero"` // when Used is back at 0; zero for permits
	Rates   []client.RateUsage `json:"rates,omitempty"`   // Used, Burst and ResetAt describe the longest one

	RequestQuota string `json:"request_quota,omitempty"` // that came with the key's last request, such as 10000/day
}

// RestoreKeys gives each Key its exact bytes from KeyQuery, since a JSON string cannot carry invalid UTF-8. Call it
// after decoding. As a method UnmarshalJSON, it would make the decoder read each key three times.
func (p *KeyPage) RestoreKeys() {
	for i, k := range p.Keys {
		if exact, err := url.ParseQuery(k.KeyQuery); err == nil && exact.Has("key") {
			p.Keys[i].Key = exact["key"]
		}
	}
}
