package bodies

import (
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/lib/web"
)

// Explanations is the response of GET /v1/explain.
type Explanations struct {
	Key          client.Key    `json:"key"`
	Explanations []Explanation `json:"explanations"`          // the most relevant first
	More         bool          `json:"more"`                  // some keys were omitted
	Missing      []string      `json:"missing"`               // members that did not respond
	Lost         []string      `json:"lost"`                  // members that have gone with their denial history
	DenialsSince time.Time     `json:"denials_since"`         // earlier denials may have been evicted or lost
	Text         []string      `json:"text"`                  // a summary for people
	Suggestions  []Suggestion  `json:"suggestions,omitempty"` // only if no node has seen the key
	Credential   bool          `json:"credential,omitempty"`  // Key is probably one, so do not show it
}

// A Suggestion is a top or recently denied key that contains the text of a key that no node has seen.
type Suggestion struct {
	Limit string     `json:"limit"`
	Key   client.Key `json:"key"`
}

// An Explanation describes how one limit treats one key.
type Explanation struct {
	Limit        string           `json:"limit"`
	Key          client.Key       `json:"key"`
	Verdict      string           `json:"verdict"` // allowed, denied, blocked or unknown: for a request of LastCost, or 1
	Algorithm    string           `json:"algorithm"`
	Quota        string           `json:"quota"`
	Source       string           `json:"source"` // of the quota: limit, plan, request, definition_override or override
	Plan         string           `json:"plan,omitempty"`
	Override     *client.Override `json:"override,omitempty"` // the override that sets the quota
	Block        *client.Override `json:"block,omitempty"`    // set if Blocked
	Blocked      bool             `json:"blocked"`
	BannedBy     string           `json:"banned_by,omitempty"` // the rule with the longest ban of the key
	DryRun       bool             `json:"dry_run"`
	Shared       bool             `json:"shared,omitempty"` // the key is the total of a parent limit
	InUse        bool             `json:"in_use"`
	Unresponsive bool             `json:"unresponsive"` // no answer from the owner: Remaining and the waits are unknown
	Remaining    int64            `json:"remaining"`
	Burst        int64            `json:"burst"`
	Spent        int64            `json:"spent"`
	Held         int64            `json:"held"`           // permits
	RetryAfter   web.Millis       `json:"retry_after_ms"` // for that request, with blocks and parents
	ResetAfter   web.Millis       `json:"reset_after_ms"`
	LastDenied   time.Time        `json:"last_denied,omitzero"`
	LastCost     int64            `json:"last_cost"` // of the last denied request; 0 if unknown
	Denials      int64            `json:"denials"`
	Text         []string         `json:"text"` // the same for people

	Rates []client.RateUsage `json:"rates,omitempty"` // Burst and Spent describe the one with the longest period
}
