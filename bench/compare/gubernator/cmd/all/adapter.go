package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/gubernator-io/gubernator/v2"

	"github.com/jatah-io/jatah/bench/compare/internal/driver"
)

// adapter implements [driver.Gubernator].
type adapter struct{}

func (adapter) Dial(addr string) (driver.Client, error) {
	c, err := gubernator.DialV1Server(addr, nil)
	return client{c}, err
}

type client struct{ gubernator.V1Client }

func (c client) Prepare(limit driver.Limit, keys []string) driver.Call {
	req := new(gubernator.GetRateLimitsReq)
	for _, key := range keys {
		req.Requests = append(req.Requests, &gubernator.RateLimitReq{
			Name: limit.Name, UniqueKey: key, Hits: 1, Limit: limit.Tokens, Duration: limit.Per.Milliseconds(),
			Behavior: gubernator.Behavior(gubernator.Behavior_value[limit.Behavior]),
		})
	}
	return func(ctx context.Context) (driver.Response, error) { return c.send(ctx, req) }
}

func (c client) send(ctx context.Context, req *gubernator.GetRateLimitsReq) (driver.Response, error) {
	res, err := c.GetRateLimits(ctx, req)
	if err != nil {
		return driver.Response{}, fmt.Errorf("gubernator: %w", err)
	}
	if len(res.Responses) != len(req.Requests) {
		return driver.Response{}, fmt.Errorf("gubernator: %d responses to %d requests",
			len(res.Responses), len(req.Requests))
	}
	out := driver.Response{Allowed: true, Owner: res.Responses[0].Metadata["owner"]}
	for _, one := range res.Responses {
		if one.Error != "" {
			return driver.Response{}, errors.New("gubernator: " + one.Error)
		}
		if one.Status != gubernator.Status_UNDER_LIMIT {
			out.Allowed = false
		}
	}
	return out, nil
}
