package testhttp

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/jatah-io/jatah/client"
)

// Get calls an endpoint of the HTTP API for which package client has no method, and decodes its response.
func Get[T any](ctx context.Context, c *client.Client, path string) (body T, err error) {
	resp, err := c.Do(ctx, http.MethodGet, path, nil)
	if err != nil {
		return body, err
	}
	if err := json.Unmarshal(resp.Body, &body); err != nil {
		return body, fmt.Errorf("%w from %s: %w", client.ErrResponse, resp.Addr, err)
	}
	return body, nil
}
