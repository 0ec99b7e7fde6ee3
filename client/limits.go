package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
)

// Limits returns the definitions of all limits, without their ETags.
func (c *Client) Limits(ctx context.Context) ([]Limit, error) {
	var body struct{ Limits []Limit }
	err := c.fetch(ctx, getCall("/v1/limits"), "a list of limits", &body)
	return body.Limits, err
}

// Limit returns the current definition of the limit.
func (l *Limiter) Limit(ctx context.Context) (Limit, error) {
	resp, err := l.c.do(ctx, getCall(limitPath(l.name)))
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
	k := &call{method: http.MethodPut, path: limitPath(l.Name), body: body, ifMatch: l.ETag, idempotent: l.ETag == ""}
	_, err = c.do(ctx, k)
	return err
}

// Unpublish removes a published limit. The error is ErrConflict if a configuration file defines the limit.
func (c *Client) Unpublish(ctx context.Context, name string) error {
	k := &call{method: http.MethodDelete, path: limitPath(name), idempotent: true, errIfApplied: ErrUnknownLimit}
	_, err := c.do(ctx, k)
	return err
}

func limitPath(name string) string { return "/v1/limits/" + url.PathEscape(name) }
