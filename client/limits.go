package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
)

// A Limit is the definition of a limit, written as in the configuration file: rates like "100/min", durations like
// "30s". Zero fields take their defaults. The fields mean the same as those of jatah.Limit.
type Limit struct {
	Name      string   `json:"name"`
	Rate      string   `json:"rate,omitempty"`
	Rates     []string `json:"rates,omitempty"` // several rates that all apply, instead of Rate
	Burst     *int64   `json:"burst,omitempty"` // tokens of a full key
	Algorithm string   `json:"algorithm,omitempty"`
	Mode      string   `json:"mode,omitempty"`     // auto, hybrid, strict or split
	Fallback  string   `json:"fallback,omitempty"` // what decides while the owner is unresponsive
	DryRun    bool     `json:"dry_run"`            // count requests, but deny none
	Origin    string   `json:"origin,omitempty"`   // read-only: "api" if published, otherwise "local"
	Parent    string   `json:"parent,omitempty"`   // a limit that each take charges too

	// These fields apply only to some algorithms.
	Guaranteed     string `json:"guaranteed,omitempty"`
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

	Costs     map[string]int64 `json:"costs,omitempty"` // tokens by route; see Limiter.Route
	Plans     map[string]Plan  `json:"plans,omitempty"`
	Overrides []Override       `json:"overrides,omitempty"`

	// ETag is the version of the definition that Limiter.Limit has read. It makes Client.Publish conditional.
	ETag string `json:"-"`
}

// A Plan is a quota that a key can have instead of the limit's own.
type Plan struct {
	Rate  string   `json:"rate,omitempty"`
	Rates []string `json:"rates,omitempty"` // instead of Rate
	Burst *int64   `json:"burst,omitempty"`
	Max   int64    `json:"max,omitempty"` // permits of a concurrency limit, instead of rates

	BillingDay int    `json:"billing_day,omitempty"` // the day on which a calendar month begins, 1 to 31
	Guaranteed string `json:"guaranteed,omitempty"`  // the key's share of the parent; not for Limiter.With
}

// Limits returns the definitions of all limits, without their ETags.
func (c *Client) Limits(ctx context.Context) ([]Limit, error) {
	var body struct{ Limits []Limit }
	err := c.get(ctx, "/v1/limits", "a list of limits", &body)
	return body.Limits, err
}

// Limit returns the current definition of the limit.
func (l *Limiter) Limit(ctx context.Context) (Limit, error) {
	resp, err := l.c.do(ctx, &call{method: http.MethodGet, path: limitPath(l.name), safe: true})
	if err != nil {
		return Limit{}, err
	}
	limit := Limit{ETag: resp.Header.Get("ETag")}
	err = resp.decode("the definition of a limit", &limit)
	return limit, err
}

// Publish creates or replaces a limit in the whole cluster. The error is ErrInvalid for an invalid definition, and
// ErrConflict if a configuration file defines the limit.
//
// If l has an ETag, Publish fails with ErrChanged unless the limit still has that version. This makes it safe to read,
// modify and publish a limit. After ErrUncertain, read the limit again.
func (c *Client) Publish(ctx context.Context, l Limit) error {
	body, err := json.Marshal(l)
	if err != nil {
		return fmt.Errorf("%w: limit %q: %w", ErrInvalid, l.Name, err)
	}
	k := &call{method: http.MethodPut, path: limitPath(l.Name), body: body, ifMatch: l.ETag, safe: l.ETag == ""}
	_, err = c.do(ctx, k)
	return err
}

// Unpublish removes a published limit. The error is ErrConflict if a configuration file defines the limit.
func (c *Client) Unpublish(ctx context.Context, name string) error {
	_, err := c.do(ctx, &call{method: http.MethodDelete, path: limitPath(name), safe: true, already: ErrUnknownLimit})
	return err
}

func limitPath(name string) string { return "/v1/limits/" + url.PathEscape(name) }
