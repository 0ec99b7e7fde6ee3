package client

import (
	"context"
	"net/url"

	"github.com/jatah-io/jatah/internal/web/bodies"
)

type (
	// Explanations is the result of [Client.Explain]. It has the fields of the answer to GET /v1/explain.
	Explanations = bodies.Explanations
	// Explanation says how one limit treats one key. Its Text has that in sentences.
	Explanation = bodies.Explanation
)

// Explain says how the limits treat a key, and the keys that have it as a part. It changes nothing.
// The limit "" means all limits. The error is ErrUnknownLimit for another limit that the node does not have.
func (c *Client) Explain(ctx context.Context, key Key, limit string) (all Explanations, err error) {
	query := url.Values{"key": key}
	if limit != "" {
		query.Set("limit", limit)
	}
	err = c.get(ctx, "/v1/explain?"+query.Encode(), "an explanation", &all)
	return all, err
}
