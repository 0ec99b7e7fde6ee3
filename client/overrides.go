package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/jatah-io/jatah/internal/web/bodies"
)

type (
	// LiveOverride blocks some keys of a limit, or gives them a plan or other amounts. Unlike an [Override], it is no
	// part of the limit's definition.
	//
	// Set Limit, and one of Key and Prefix. Key is a string, a []string or a [Key]. A Prefix that is a string names the
	// keys that begin with this text. A Prefix that is a list names the keys that begin with these parts. Lists come
	// back as []any. Set one of PlanName, the amounts (Rate or Rates, Burst, Max) and Block. Until or For ("24h") gives
	// the override an end. BillingDay goes with a plan or amounts, or stands alone. The node sets By, At and Unused.
	LiveOverride = bodies.LiveOverride
	// OverrideSet has the Override as it was stored, and the one that it has Replaced, or nil.
	OverrideSet = bodies.OverrideSet
	// OverridesPage has some Overrides, the Total on all pages, and the cursor of the Next page, or "".
	OverridesPage = bodies.Overrides
)

// SetOverride sets an override in the whole cluster. It replaces the one of the same key or prefix. The error is
// ErrUnknownLimit, ErrUnknownPlan, or a [*Problem] that names the wrong field. The key must be valid UTF-8.
func (c *Client) SetOverride(ctx context.Context, o LiveOverride) (set OverrideSet, err error) {
	invalid := func(part string) bool { return !utf8.ValidString(part) }
	if slices.ContainsFunc(slices.Concat(partsOf(o.Key), partsOf(o.Prefix)), invalid) {
		return set, errorf("the key or prefix of the override is not UTF-8 text; set it with jatah.Node.SetOverride")
	}
	if parts, ok := o.Prefix.(Key); ok {
		o.Prefix = []string(parts) // a Key of one part would be written as a text
	}
	o.By = ""
	o.At = time.Time{}
	o.Unused = ""
	body, err := json.Marshal(o)
	if err != nil {
		return set, errorf("the override: %w", err)
	}
	a, err := c.do(ctx, &call{method: http.MethodPut, path: "/v1/overrides", body: body, safe: true})
	if err == nil {
		err = a.read("an override", &set)
	}
	return set, err
}

// RemoveOverride removes the override that has the Limit and the Key or Prefix of o, and returns it. The error is
// ErrUnknownOverride if there is none. If the answer to a first try was lost, it may return o itself.
func (c *Client) RemoveOverride(ctx context.Context, o LiveOverride) (removed LiveOverride, err error) {
	query := url.Values{"limit": {o.Limit}, "key": partsOf(o.Key)}
	if text, ok := o.Prefix.(string); ok {
		query.Set("prefix", text)
	} else {
		query["first"] = partsOf(o.Prefix)
	}
	a, err := c.do(ctx, &call{
		method: http.MethodDelete, path: "/v1/overrides?" + query.Encode(), safe: true, already: ErrUnknownOverride,
	})
	if err != nil {
		return removed, err
	}
	if a.status == http.StatusNotFound {
		return o, nil
	}
	var b bodies.OverrideRemoved
	err = a.read("an override", &b)
	return b.Removed, err
}

// Overrides returns up to 1000 overrides of a limit, or with the limit "" of all limits. The cursor is "" for the first
// page, and then Next of the page before.
func (c *Client) Overrides(ctx context.Context, limit, cursor string) (page OverridesPage, err error) {
	query := url.Values{"limit": {limit}, "cursor": {cursor}}
	err = c.get(ctx, "/v1/overrides?"+query.Encode(), "a list of overrides", &page)
	return page, err
}

// partsOf returns the parts of the Key or Prefix of a LiveOverride. Other types have none.
func partsOf(key any) (parts []string) {
	switch key := key.(type) {
	case string:
		return []string{key}
	case []string:
		return key
	case Key:
		return key
	case []any:
		for _, part := range key {
			parts = append(parts, partsOf(part)...)
		}
	}
	return parts
}
