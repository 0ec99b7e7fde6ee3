// Package bodies declares the JSON responses of the HTTP API that only the server and the CLI use. The responses that
// applications use are declared in package client, and httpapi/openapi.yaml describes them all.
package bodies

import (
	"encoding/json"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/hybrid/usage"
	"github.com/jatah-io/jatah/internal/lib/web"
)

// UserHeader carries the name of the person who makes a change. The node records it without verifying it.
const UserHeader = "Jatah-User"

// Limits is the response of GET /v1/limits.
type Limits struct {
	Limits []client.Limit `json:"limits"`
}

// An OverridePage is one page of GET /v1/overrides.
type OverridePage struct {
	Overrides []client.Override `json:"overrides"`
	Total     int               `json:"total"` // on all pages
	Next      string            `json:"next"`  // the cursor of the next page; "" on the last
}

// OverrideSet is the response of PUT /v1/overrides.
type OverrideSet struct {
	Override client.Override  `json:"override"`
	Replaced *client.Override `json:"replaced,omitempty"`
	Remains  *client.Override `json:"remains,omitempty"` // the permanent override beside a timed one, or the reverse
	Before   string           `json:"before,omitempty"`  // the quota of the key; "" for a block or a prefix
	After    string           `json:"after,omitempty"`
	Unsaved  bool             `json:"unsaved,omitempty"` // it has no expiry, but no node has a state directory
	Caveats
}

// MaxOverridesPerCall bounds the list of PUT /v1/overrides/batch.
const MaxOverridesPerCall = 500

// OverridesSet is the response of PUT /v1/overrides/batch.
type OverridesSet struct {
	Results []OverrideResult `json:"results"` // in the order of the request
}

// An OverrideResult says what has happened to one override of a batch.
type OverrideResult struct {
	Result     string           `json:"result"`
	Normalized *client.Override `json:"normalized,omitempty"` // as rules write the key, if they write it differently
	AsWritten  bool             `json:"as_written,omitempty"` // the override has the key as written, not as in Normalized
	Error      json.RawMessage  `json:"error,omitempty"`      // the problem of a rejected override
}

// The values of OverrideResult.Result.
const (
	Added     = "added"
	Replaced  = "replaced"
	Unchanged = "unchanged"
	Rejected  = "rejected"
)

// KeyReset is the response of DELETE /v1/keys.
type KeyReset struct {
	Key client.Key `json:"key"`
	Caveats
}

// KeyImported is the response of PUT /v1/keys.
type KeyImported = usage.Imported

// KeysImported is the response of PUT /v1/keys/batch.
type KeysImported struct {
	Results []KeyImported `json:"results"` // of the first rows; at least one
}

// Caveats say why a change may not do what its author meant.
type Caveats struct {
	Warnings    []string     `json:"warnings,omitempty"`
	Suggestions []Suggestion `json:"suggestions,omitempty"`
}

// OverrideRemoved is the response of DELETE /v1/overrides.
type OverrideRemoved struct {
	Removed client.Override  `json:"removed"`
	Remains *client.Override `json:"remains,omitempty"` // the other override of the key, which applies now
	Caveats
}

// Peek is the response of GET /v1/peek. See client.State for the meaning of the fields.
type Peek struct {
	Limit       string       `json:"limit"`
	Key         client.Key   `json:"key"`
	Plan        string       `json:"plan,omitempty"`
	Requested   client.Quota `json:"requested,omitzero"` // what a take must send beside Plan to keep the quota
	Owner       string       `json:"owner"`
	Mode        string       `json:"mode"`
	Burst       int64        `json:"burst"`
	Remaining   int64        `json:"remaining"`
	Balance     float64      `json:"balance"`
	Outstanding int64        `json:"outstanding"`
	Granted     int64        `json:"granted"`
	Spent       *int64       `json:"spent,omitempty"` // nil for a concurrency limit
	Held        int64        `json:"held"`
	RetryAfter  web.Millis   `json:"retry_after_ms"`
	ResetAfter  web.Millis   `json:"reset_after_ms"`
	Age         web.Millis   `json:"age_ms"`

	Rates []client.RateUsage `json:"rates,omitempty"`
}

// Top is the response of GET /v1/top.
type Top struct {
	Limits   []TopLimit `json:"limits"`
	Answered []string   `json:"answered"`
	Missing  []string   `json:"missing"` // members whose counts are not included
}

// TopLimit lists the hottest keys of one limit.
type TopLimit struct {
	Limit  string   `json:"limit"`
	DryRun bool     `json:"dry_run,omitempty"`
	SpanMS int64    `json:"span_ms"` // the time that the counts cover
	Sample int64    `json:"sample"`  // 1: everything was counted; n: one in n, n times
	Used   []TopKey `json:"used"`
	Denied []TopKey `json:"denied"`
}

// TopKey holds the counts of one key. A true count may be higher by at most its error.
type TopKey struct {
	Key         any     `json:"key"`
	Used        int64   `json:"used"`
	UsedRate    float64 `json:"used_per_second"`
	UsedError   int64   `json:"used_error"`
	Denied      int64   `json:"denied"`
	DeniedRate  float64 `json:"denied_per_second"`
	DeniedError int64   `json:"denied_error"`
	Blocked     bool    `json:"blocked,omitempty"`
	Shared      bool    `json:"shared,omitempty"` // the key is the total of a parent limit
}

// Diagnosis is the response of GET /v1/doctor.
type Diagnosis struct {
	Node     string    `json:"node"`
	Answered []string  `json:"answered"`
	Missing  []string  `json:"missing"` // members that did not respond
	Findings []Finding `json:"findings"`
}

// Finding is one result of a Diagnosis.
type Finding struct {
	Check   string   `json:"check"`
	Level   string   `json:"level"` // problem or note
	Nodes   []string `json:"nodes"` // the members concerned
	Problem string   `json:"problem"`
	Advice  string   `json:"advice"`
}
