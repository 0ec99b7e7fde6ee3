package bodies

import "time"

// Explanations is the answer of GET /v1/explain.
type Explanations struct {
	Key          any           `json:"key"`
	Explanations []Explanation `json:"explanations"`  // what matters most comes first
	More         bool          `json:"more"`          // some keys are left out
	Missing      []string      `json:"missing"`       // members that did not answer
	DenialsSince time.Time     `json:"denials_since"` // earlier denials may be forgotten
	Text         []string      `json:"text"`          // sentences on the whole answer
}

// Explanation says how one limit treats one key.
type Explanation struct {
	Limit        string        `json:"limit"`
	Key          any           `json:"key"`
	Algorithm    string        `json:"algorithm"`
	Quota        string        `json:"quota"`
	Source       string        `json:"source"` // of the quota: limit, plan, request, definition_override or override
	Plan         string        `json:"plan,omitempty"`
	Override     *LiveOverride `json:"override,omitempty"` // the block, or else the override that gives the quota
	Blocked      bool          `json:"blocked"`
	DryRun       bool          `json:"dry_run"`
	InUse        bool          `json:"in_use"`
	Unresponsive bool          `json:"unresponsive"` // the owner did not answer, so Remaining and the waits are not known
	Remaining    int64         `json:"remaining"`
	Burst        int64         `json:"burst"`
	Spent        int64         `json:"spent"`
	Held         int64         `json:"held"`           // tokens of open reservations, or permits
	RetryAfterMS *int64        `json:"retry_after_ms"` // with regard to blocks and parents
	ResetAfterMS *int64        `json:"reset_after_ms"`
	LastDenied   time.Time     `json:"last_denied,omitzero"`
	Denials      int64         `json:"denials"`
	Text         []string      `json:"text"` // all of this in sentences
}
