package bodies

import (
	"fmt"
	"net/url"
)

// Keys is the answer of GET /v1/keys.
type Keys struct {
	Limit   string     `json:"limit"`
	Keys    []KeyUsage `json:"keys"`
	Next    string     `json:"next"`    // the cursor of the next page; "": this is the last
	Missing []string   `json:"missing"` // mode split: members whose shares are not in it
}

// KeyUsage is one key that is not full.
type KeyUsage struct {
	Key          any    `json:"key"`
	KeyQuery     string `json:"key_query,omitempty"` // only if the key is not UTF-8, which JSON cannot carry
	Plan         string `json:"plan,omitempty"`      // "": the amounts of the limit or of an override
	Used         int64  `json:"used"`
	Remaining    int64  `json:"remaining"`
	Burst        int64  `json:"burst"`
	ResetAfterMS *int64 `json:"reset_after_ms"`
}

// KeyQuery writes the exact bytes of a key as the query of a URL, such as key=acme&key=%FF.
func KeyQuery(parts []string) string { return url.Values{"key": parts}.Encode() }

// Parts returns the exact parts of a key that was read from JSON.
func (k *KeyUsage) Parts() (parts []string) {
	if exact, err := url.ParseQuery(k.KeyQuery); err == nil && exact.Has("key") {
		return exact["key"]
	}
	list, isList := k.Key.([]any)
	if !isList {
		return []string{fmt.Sprint(k.Key)}
	}
	for _, part := range list {
		parts = append(parts, fmt.Sprint(part))
	}
	return parts
}
