// Package bodies has the JSON answers of the HTTP API. The server writes them, and the Go client and the command line
// read them. httpapi/openapi.yaml describes the same answers for other languages.
//
// Decisions and problems are not here, because the server writes them without encoding/json. A key is a string, or a
// list of strings. A field that ends in MS counts milliseconds, and nil there means never.
package bodies

import (
	"time"
)

// Limits is the answer of GET /v1/limits.
type Limits struct {
	Limits []Limit `json:"limits"`
}

// Limit is a definition as in the configuration file. It omits the fields that its algorithm does not use.
type Limit struct {
	Name      string   `json:"name"`
	Rate      string   `json:"rate,omitempty"`
	Rates     []string `json:"rates,omitempty"` // instead of rate
	Burst     *int64   `json:"burst,omitempty"`
	Algorithm string   `json:"algorithm"`
	Mode      string   `json:"mode"`
	Overshoot float64  `json:"overshoot"`
	Fallback  string   `json:"fallback"`
	DryRun    bool     `json:"dry_run"`
	Origin    string   `json:"origin"`
	Parent    string   `json:"parent,omitempty"`

	Calendar       string `json:"calendar,omitempty"`
	Timezone       string `json:"timezone,omitempty"`
	BillingDay     int    `json:"billing_day,omitempty"`
	Queue          int64  `json:"queue,omitempty"`
	MaxWait        string `json:"max_wait,omitempty"`
	BurstRate      string `json:"burst_rate,omitempty"`
	BurstThreshold string `json:"burst_threshold,omitempty"`
	BurstTime      string `json:"burst_time,omitempty"`
	MaxLog         int    `json:"max_log,omitempty"`

	Max int64  `json:"max,omitempty"` // concurrency
	TTL string `json:"ttl,omitempty"` // concurrency

	Costs     map[string]int64 `json:"costs,omitempty"`
	Plans     map[string]Plan  `json:"plans,omitempty"`
	Overrides []Override       `json:"overrides,omitempty"`
}

// BlockedHeader marks the middleware's refusal of a blocked key. Its value is "true".
const BlockedHeader = "Jatah-Blocked"

// Plan holds the amounts of a plan or an override.
type Plan struct {
	Rate  string   `json:"rate,omitempty"`
	Rates []string `json:"rates,omitempty"`
	Burst *int64   `json:"burst,omitempty"`
	Max   int64    `json:"max,omitempty"` // concurrency

	BillingDay int `json:"billing_day,omitempty"`
}

// Override gives a plan or other amounts to some keys.
type Override struct {
	Key      string `json:"key,omitempty"`
	Prefix   string `json:"prefix,omitempty"`
	PlanName string `json:"plan,omitempty"`
	Plan
}

// Peek is the answer of GET /v1/peek.
type Peek struct {
	Limit        string  `json:"limit"`
	Key          any     `json:"key"`
	Plan         string  `json:"plan,omitempty"` // "": the amounts of the limit or of an override
	Owner        string  `json:"owner"`
	Mode         string  `json:"mode"`
	Burst        int64   `json:"burst"`
	Remaining    int64   `json:"remaining"`
	Balance      float64 `json:"balance"`         // tokens at the owner; negative: debt
	Outstanding  int64   `json:"outstanding"`     // tokens out as granted credit
	Credit       int64   `json:"credit"`          // of these, with this node
	Spent        *int64  `json:"spent,omitempty"` // tokens that are used, without Held; nil for permits
	Held         int64   `json:"held"`            // tokens of open reservations, or permits
	RetryAfterMS *int64  `json:"retry_after_ms"`
	ResetAfterMS *int64  `json:"reset_after_ms"`
	AgeMS        int64   `json:"age_ms"` // since this node last heard of the balance
}

// Cluster is the answer of GET /v1/cluster.
type Cluster struct {
	Node             string   `json:"node"`
	Ready            bool     `json:"ready"`
	Reason           string   `json:"reason,omitempty"` // why it is not ready
	K                int      `json:"k"`                // members in the membership view
	Leader           string   `json:"leader"`           // empty: the node knows of none
	Epoch            uint64   `json:"epoch"`            // of the membership view; 0: none
	LeaseMS          *int64   `json:"lease_ms"`         // left of the node's lease; 0: none; nil: it runs alone
	Partitions       int      `json:"partitions"`
	HandoffTimeoutMS int64    `json:"handoff_timeout_ms"`
	GraceMS          *int64   `json:"grace_ms"`
	Handoffs         int      `json:"handoffs"` // partitions that the node is handing off
	Members          []Member `json:"members"`
}

// Member is one node of a Cluster.
type Member struct {
	Name           string    `json:"name"`
	Addr           string    `json:"addr"`
	HTTP           string    `json:"http"`
	Redis          string    `json:"redis,omitempty"`
	Version        string    `json:"version"`
	Zone           string    `json:"zone,omitempty"`
	State          string    `json:"state"`
	Incarnation    string    `json:"incarnation"`
	Self           bool      `json:"self"`
	Since          time.Time `json:"since,omitzero"` // when it failed or left, in whole seconds and UTC
	Partitions     int       `json:"partitions"`     // that it owns
	InView         bool      `json:"in_view"`
	Voter          bool      `json:"voter"`
	Leaving        bool      `json:"leaving"`
	Leased         bool      `json:"leased"`
	Unresponsive   bool      `json:"unresponsive"`
	SinceContactMS int64     `json:"since_contact_ms"`   // since it last answered
	Protocol       int       `json:"protocol,omitempty"` // the newest that it and the answering node speak
	Secrets        []string  `json:"secrets,omitempty"`  // fingerprints of those it accepts, the one it uses first
}

// Top is the answer of GET /v1/top.
type Top struct {
	Limits   []TopLimit `json:"limits"`
	Answered []string   `json:"answered"`
	Missing  []string   `json:"missing"` // members whose counts are not in it
}

// TopLimit lists the busiest keys of one limit.
type TopLimit struct {
	Limit  string   `json:"limit"`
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
}

// Diagnosis is the answer of GET /v1/doctor.
type Diagnosis struct {
	Node     string    `json:"node"`
	Answered []string  `json:"answered"`
	Missing  []string  `json:"missing"` // members that did not answer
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
