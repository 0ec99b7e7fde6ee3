package bodies

import "time"

// LiveOverride is an override that was set while the nodes run, as opposed to an Override in a definition. It has a key
// or a prefix. It has a plan, amounts or a block.
type LiveOverride struct {
	Limit    string `json:"limit"`
	Key      any    `json:"key,omitempty"`
	Prefix   any    `json:"prefix,omitempty"` // a string: the key begins with it; a list: the first parts of the key
	PlanName string `json:"plan,omitempty"`
	Plan
	Block bool      `json:"block,omitempty"`
	Until time.Time `json:"until,omitzero"` // zero: no end
	For   string    `json:"for,omitempty"`  // only in a request, instead of Until: a duration such as 24h
	Note  string    `json:"note,omitempty"`

	// The node sets these.
	By     string    `json:"by,omitempty"`
	At     time.Time `json:"at,omitzero"`
	Unused string    `json:"unused,omitempty"` // why it has no effect at the node that answers
}

// OverrideSet is the answer of PUT /v1/overrides.
type OverrideSet struct {
	Override LiveOverride  `json:"override"`
	Replaced *LiveOverride `json:"replaced,omitempty"`
}

// OverrideRemoved is the answer of DELETE /v1/overrides.
type OverrideRemoved struct {
	Removed LiveOverride `json:"removed"`
}

// Overrides is the answer of GET /v1/overrides.
type Overrides struct {
	Overrides []LiveOverride `json:"overrides"`
	Total     int            `json:"total"` // on all pages
	Next      string         `json:"next"`  // the cursor of the next page; "": this is the last
}

// UserHeader carries the name of the person who makes a change. The node records it as a claim.
const UserHeader = "Jatah-User"
