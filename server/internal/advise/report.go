package advise

import (
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/server/internal/advise/accesslog"
)

// The keys that are no field of the log.
const (
	ByAddress = "address"
	ByAccount = "account"
)

// Options selects how requests are grouped into users, and which limits to try.
type Options struct {
	Key    string          // ByAddress (also ""), ByAccount, or the name of a field of the log
	Path   string          // only requests whose path begins with this count
	Limits []*bucket.Meter // limits to try beside the proposal; each must have a rate
	Format string          // see accesslog.Options

	// These identify clients, like the fields of the same names in jatah.Config.
	TrustedProxies []string
	ClientHeader   string
	IPv6Prefix     int
}

// Report is the advice. Its keys, reasons and warnings hold text of the log, with control characters escaped.
type Report struct {
	Summary accesslog.Summary `json:"log"`
	Key     string            `json:"key"`
	Path    string            `json:"path,omitempty"`
	From    time.Time         `json:"from"`
	To      time.Time         `json:"to"`

	Requests int64 `json:"requests"`
	Users    int64 `json:"users"`
	Keyless  int64 `json:"keyless"` // requests without the account or field, which count by their address

	Rates         Percentiles `json:"rates"`     // requests in each user's busiest minute
	Peaks         Percentiles `json:"peaks"`     // requests in each user's busiest second
	Histogram     []Bin       `json:"histogram"` // of the rates, without gaps
	PeakHistogram []Bin       `json:"peak_histogram"`

	Outliers     []Outlier `json:"outliers"` // the busiest few of each kind
	OutlierCount int64     `json:"outlier_count"`

	Proposal Proposal `json:"proposal"`
	Trials   []Trial  `json:"trials"` // the proposal, then Options.Limits
	Warnings []string `json:"warnings"`
}

// Percentiles describe a number that each user has. Above 1000 they are rounded up to three digits.
type Percentiles struct {
	P50  int64 `json:"p50"`
	P95  int64 `json:"p95"`
	P99  int64 `json:"p99"`
	P999 int64 `json:"p99_9"`
}

// Bin counts the users whose rate or peak is From to To requests, both included. Bins grow in width.
type Bin struct {
	From  int64 `json:"from"`
	To    int64 `json:"to"`
	Users int64 `json:"users"`
}

// Kind is the way in which a user stands out.
type Kind string

// The kinds of outliers. A user has the first that fits.
const (
	Shared  Kind = "shared"  // many accounts use one key, like an office
	Failing Kind = "failing" // most requests fail on one path, like guessing of passwords
	Steady  Kind = "steady"  // an even pace for a long time, like a robot
	Heavy   Kind = "heavy"   // a rate far above that of the others
)

// Outlier is a user who stands out. The proposal leaves outliers out.
type Outlier struct {
	Key      string `json:"key"`
	Kind     Kind   `json:"kind"`
	Reason   string `json:"reason"`
	Requests int64  `json:"requests"`
	Rate     int64  `json:"rate"` // requests in the busiest minute
}

// Proposal is a token bucket that lets normal users pass.
type Proposal struct {
	Limit     string  `json:"limit"` // as for a flag: 60/min,burst=40
	YAML      string  `json:"yaml"`
	PerMinute int64   `json:"per_minute"`
	Burst     int64   `json:"burst"`
	Recovery  float64 `json:"recovery_s"` // seconds from empty to full
	Reason    string  `json:"reason"`
}

// Trial is what one limit would have done to the log.
type Trial struct {
	Limit       string  `json:"limit"`
	PerMinute   float64 `json:"per_minute"` // its slowest rate
	Burst       int64   `json:"burst"`      // tokens of a full bucket
	Requests    int64   `json:"denied_requests"`
	Users       int64   `json:"denied_users"`
	NormalUsers int64   `json:"denied_normal_users"` // those of Users who are no outliers
	MostDenied  []User  `json:"most_denied"`
	Timeline    []Slot  `json:"timeline"` // slots of equal length, without gaps
}

// User is a user whom a limit denies.
type User struct {
	Key      string  `json:"key"`
	Kind     Kind    `json:"kind,omitempty"` // "" for a normal user
	Requests int64   `json:"requests"`
	Denied   int64   `json:"denied"`
	Accounts int     `json:"accounts"` // counted up to 100
	Bucket   []Point `json:"bucket"`   // equal spans from the user's first request to the last
}

// Point describes a bucket from At until the next point.
type Point struct {
	At     time.Time `json:"at"`
	Tokens float64   `json:"tokens"` // the lowest level
	Denied int64     `json:"denied"`
}

// Slot counts the requests from At until the next slot.
type Slot struct {
	At       time.Time `json:"at"`
	Requests int64     `json:"requests"`
	Denied   int64     `json:"denied"`
}
