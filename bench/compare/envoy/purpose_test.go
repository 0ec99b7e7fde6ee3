package main

import (
	"context"
	"fmt"
	"strings"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// onPurpose names the difference of docs/how-to/envoy-rate-limit.md that a call would meet, or returns "". Such a call
// is not sent, because the counters would differ from then on. Only the peer is called, with a check that charges
// nothing.
func (c *comparison) onPurpose(ctx context.Context, e *episode, r *rls.RateLimitRequest) string {
	probe := proto.CloneOf(r)
	for _, d := range probe.Descriptors {
		d.HitsAddend = wrapperspb.UInt64(0)
	}
	before, err := c.peer.call(ctx, 0, probe)
	if err != nil {
		return "" // the call itself must fail at both
	}
	isCluster := len(c.rival.conns) > 1
	seen := map[string]bool{}
	denials := 0
	for i, d := range r.Descriptors {
		status := before.Statuses[i]
		if status.CurrentLimit == nil {
			continue
		}
		count := status.CurrentLimit.RequestsPerUnit
		counter := e.counterOf(d)
		hits := hitsOf(r, d)
		isAdvisory := status.CurrentLimit.Name == shadow || strings.HasSuffix(status.CurrentLimit.Name, quota)
		mayBeOver := isAdvisory && status.LimitRemaining == 0 // its code is always OK
		lacksTokens := hits > uint64(status.LimitRemaining) || status.Code == rls.RateLimitResponse_OVER_LIMIT || mayBeOver
		if lacksTokens {
			denials++
		}
		overAt, wasOver := e.overAt[counter]
		switch {
		case count == 0 && hits == 0:
			return "a check under a limit of 0"
		case e.ownLimits && count == 0:
			return "hits under a count of 0 that may rise"
		case c.peer.allOrNone && seen[counter]:
			return "all_or_none: one counter twice"
		case c.peer.allOrNone && isAdvisory && lacksTokens && len(r.Descriptors) > 1:
			return "all_or_none: an advisory rule is over"
		case c.peer.allOrNone && isCluster && denials > 1:
			return "all_or_none in a cluster: a second denial"
		case isCluster && e.ownLimits && wasOver && count > overAt:
			return "in a cluster: a count rises after denials"
		}
		if lacksTokens || seen[counter] {
			e.overAt[counter] = count
		}
		seen[counter] = true
	}
	return ""
}

func hitsOf(r *rls.RateLimitRequest, d *common.RateLimitDescriptor) uint64 {
	if d.HitsAddend != nil {
		return d.HitsAddend.Value
	}
	return uint64(max(1, r.HitsAddend))
}

// counterOf returns the same text for all descriptors that may have the same counter.
func (e *episode) counterOf(d *common.RateLimitDescriptor) (text string) {
	for _, entry := range d.Entries {
		value := entry.Value
		if e.shared[entry.Key] {
			value = "*"
		}
		text += fmt.Sprintf("%s=%s ", entry.Key, value)
	}
	return text
}
