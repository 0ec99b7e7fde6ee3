package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"

	"github.com/jatah-io/jatah/internal/web/bodies"
)

// Limit is a limit's definition, written as in the configuration file: rates like 100/min, durations like 30s. Empty
// fields take their defaults.
type Limit struct {
	Name      string   `json:"name"`
	Rate      string   `json:"rate,omitempty"`
	Rates     []string `json:"rates,omitempty"` // instead of Rate
	Burst     *int64   `json:"burst,omitempty"`
	Algorithm string   `json:"algorithm,omitempty"`
	Mode      string   `json:"mode,omitempty"`
	Overshoot float64  `json:"overshoot,omitempty"`
	Fallback  string   `json:"fallback,omitempty"`
	DryRun    bool     `json:"dry_run,omitempty"`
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

	Max int64  `json:"max,omitempty"` // permits of a concurrency limit
	TTL string `json:"ttl,omitempty"` // lifetime of a permit

	Costs     map[string]int64 `json:"costs,omitempty"` // tokens by route
	Plans     map[string]Plan  `json:"plans,omitempty"`
	Overrides []Override       `json:"overrides,omitempty"`
}

// Plan is a named set of amounts that a key can have instead of the limit's own.
type Plan struct {
	Rate  string   `json:"rate,omitempty"`
	Rates []string `json:"rates,omitempty"` // instead of Rate
	Burst *int64   `json:"burst,omitempty"`
	Max   int64    `json:"max,omitempty"` // permits, instead of rates, for a concurrency limit

	BillingDay int `json:"billing_day,omitempty"` // on which a calendar month begins, 1 to 31; 0: unchanged
}

// Override gives a plan or own amounts to one key, or to all keys with a prefix. With neither, the limit's amounts
// apply.
type Override struct {
	Key      string `json:"key,omitempty"`
	Prefix   string `json:"prefix,omitempty"`
	PlanName string `json:"plan,omitempty"`
	Plan
}

// Limits returns the definitions that a node knows.
func (c *Client) Limits(ctx context.Context) ([]Limit, error) {
	var b struct{ Limits []Limit }
	err := c.get(ctx, "/v1/limits", "a list of limits", &b)
	return b.Limits, err
}

// Limit returns one definition, or ErrUnknownLimit.
func (c *Client) Limit(ctx context.Context, name string) (l Limit, err error) {
	err = c.get(ctx, limitPath(name), "the definition of a limit", &l)
	return l, err
}

// PutLimit creates or replaces a limit in the whole cluster. created reports that the limit is new. The error is
// ErrConflict if a file defines the limit.
func (c *Client) PutLimit(ctx context.Context, l Limit) (created bool, err error) {
	body, err := json.Marshal(l)
	if err != nil {
		return false, errorf("the limit %q: %w", l.Name, err)
	}
	a, err := c.do(ctx, &call{method: http.MethodPut, path: limitPath(l.Name), body: body, safe: true})
	return a.status == http.StatusCreated && err == nil, err
}

// DeleteLimit removes a limit that the API defined. The error is ErrConflict if a file defines the limit.
func (c *Client) DeleteLimit(ctx context.Context, name string) error {
	_, err := c.do(ctx, &call{method: http.MethodDelete, path: limitPath(name), safe: true, already: ErrUnknownLimit})
	return err
}

// LimitWithTag is [Client.Limit], and also returns the tag of the definition for [Client.PutLimitIf].
func (c *Client) LimitWithTag(ctx context.Context, name string) (l Limit, tag string, err error) {
	a, err := c.do(ctx, &call{method: http.MethodGet, path: limitPath(name), safe: true})
	if err != nil {
		return l, "", err
	}
	err = a.read("the definition of a limit", &l)
	return l, a.head.Get("ETag"), err
}

// PutLimitIf is [Client.PutLimit], but only if the limit still has the tag. The tag "" means that the limit must be
// new. It returns the new tag. The error is ErrChanged if the condition fails. After ErrUncertain, read the limit.
func (c *Client) PutLimitIf(ctx context.Context, l Limit, tag string) (newTag string, err error) {
	body, err := json.Marshal(l)
	if err != nil {
		return "", errorf("the limit %q: %w", l.Name, err)
	}
	a, err := c.do(ctx, &call{method: http.MethodPut, path: limitPath(l.Name), body: body, header: ifMatch(tag)})
	return a.head.Get("ETag"), err
}

// DeleteLimitIf is [Client.DeleteLimit], but only if the limit still has the tag. The errors are as for PutLimitIf.
func (c *Client) DeleteLimitIf(ctx context.Context, name, tag string) error {
	_, err := c.do(ctx, &call{method: http.MethodDelete, path: limitPath(name), header: ifMatch(tag)})
	return err
}

func ifMatch(tag string) http.Header {
	if tag == "" {
		return http.Header{"If-None-Match": {"*"}}
	}
	return http.Header{"If-Match": {tag}}
}

func limitPath(name string) string { return "/v1/limits/" + url.PathEscape(name) }

// Cluster is how one node sees the cluster.
type Cluster struct {
	Node           string // the node that answered
	Ready          bool
	Reason         string // why the node is not ready
	K              int    // members in the membership view
	Partitions     int
	Leader         string        // the member that gives the leases; "" if unknown
	Epoch          uint64        // of the membership view; 0: the node has none
	Lease          time.Duration // rest of the node's lease; 0 without a lease, Never if the node runs alone
	HandoffTimeout time.Duration // how long a new owner waits for a stalled handoff
	Grace          time.Duration // time until nodes without a majority form their own cluster; may be Never
	Handoffs       int           // partitions that the node is handing off
	Members        []Member      // sorted by name
}

// Member is one node in a [Cluster].
type Member struct {
	Name, Addr, HTTP, Version string
	Zone                      string // empty if it names none, or is not in the membership view
	State                     string // alive, failed or left
	Incarnation               string
	Self                      bool          // the node that answered
	Since                     time.Time     // when it failed or left; zero if it did not
	Partitions                int           // number of partitions that it owns
	InView                    bool          // it is in the membership view
	Voter                     bool          // it votes on the membership view and the leader
	Leaving                   bool          // it hands off its keys before it leaves the view
	Leased                    bool          // it has a lease, as far as the node that answered knows
	Unresponsive              bool          // it does not answer
	SinceContact              time.Duration // time since its last answer
	Protocol                  int           // newest version shared with the answering node; 0 if unknown
	Secrets                   []string      // fingerprints of the accepted secrets, the active one first; may be empty
}

// UnmarshalJSON reads the answer to GET /v1/cluster.
func (v *Cluster) UnmarshalJSON(data []byte) error {
	var b bodies.Cluster
	if err := json.Unmarshal(data, &b); err != nil {
		return err
	}
	*v = Cluster{
		Node: b.Node, Ready: b.Ready, Reason: b.Reason, K: b.K, Partitions: b.Partitions,
		Leader: b.Leader, Epoch: b.Epoch, Lease: wait(b.LeaseMS),
		HandoffTimeout: wait(&b.HandoffTimeoutMS), Grace: wait(b.GraceMS), Handoffs: b.Handoffs,
		Members: make([]Member, len(b.Members)),
	}
	for i, m := range b.Members {
		v.Members[i] = Member{
			Name: m.Name, Addr: m.Addr, HTTP: m.HTTP, Version: m.Version, State: m.State, Incarnation: m.Incarnation,
			Self: m.Self, Since: m.Since, Partitions: m.Partitions, Unresponsive: m.Unresponsive,
			Zone: m.Zone, InView: m.InView, Voter: m.Voter, Leaving: m.Leaving, Leased: m.Leased,
			SinceContact: wait(&m.SinceContactMS), Protocol: m.Protocol, Secrets: m.Secrets,
		}
	}
	return nil
}

// Cluster asks the current node how it sees the cluster.
func (c *Client) Cluster(ctx context.Context) (v Cluster, err error) {
	err = c.get(ctx, "/v1/cluster", "a view of the cluster", &v)
	return v, err
}

// Forget tells the cluster that a failed member will not come back. The error is ErrUnknownNode for an unknown name,
// and ErrConflict if the member is alive.
func (c *Client) Forget(ctx context.Context, node string) error {
	_, err := c.do(ctx, &call{
		method: http.MethodPost, path: "/v1/forget?node=" + url.QueryEscape(node), safe: true, already: ErrUnknownNode,
	})
	return err
}
