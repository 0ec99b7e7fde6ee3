package main

import (
	"fmt"
	"strings"
	"testing"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	envoytype "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

const tableRules = `domain: shop
descriptors:
  - key: user
    rate_limit: {unit: hour, requests_per_unit: 10}
  - key: path
    rate_limit: {unit: hour, requests_per_unit: 30}
  - key: path
    value: /api/*
    rate_limit: {unit: hour, requests_per_unit: 20}
  - key: path
    value: /api/login
    rate_limit: {unit: hour, requests_per_unit: 10}
  - key: path
    value: /api/health
`

func shop(hits uint32, descriptors ...*common.RateLimitDescriptor) *rls.RateLimitRequest {
	return &rls.RateLimitRequest{Domain: "shop", HitsAddend: hits, Descriptors: descriptors}
}

func user(name string) *common.RateLimitDescriptor { return descriptor("user", name) }

func onlyCheck(name string) *rls.RateLimitRequest {
	d := user(name)
	d.HitsAddend = wrapperspb.UInt64(0)
	return shop(0, d)
}

func withOwnLimit(name string, count uint32) *common.RateLimitDescriptor {
	d := user(name)
	d.Limit = &common.RateLimitDescriptor_RateLimitOverride{RequestsPerUnit: count, Unit: envoytype.RateLimitUnit_HOUR}
	return d
}

type step struct {
	request *rls.RateLimitRequest
	want    string // as summary writes it, or "error"
}

func knownAnswers(allOrNone bool) []step {
	besideADenial := "9/10"
	if allOrNone {
		besideADenial = "10/10"
	}
	return []step{
		// No hits in the request charge 1. No hits in a descriptor only check.
		{shop(0, user("ann")), "OK: OK 9/10"},
		{onlyCheck("ann"), "OK: OK 9/10"},
		// A reported amount above the limit is charged, so the budget closes.
		{shop(8, user("bob")), "OK: OK 2/10"},
		{shop(5, user("bob")), "OVER_LIMIT: OVER_LIMIT 0/10"},
		{onlyCheck("bob"), "OVER_LIMIT: OVER_LIMIT 0/10"},
		{shop(1, user("bob")), "OVER_LIMIT: OVER_LIMIT 0/10"},
		// A limit that is exactly used up passes a check.
		{shop(10, user("cy")), "OK: OK 0/10"},
		{onlyCheck("cy"), "OK: OK 0/10"},
		// One descriptor denies, and another has tokens left.
		{shop(1, user("cy"), user("dee")), "OVER_LIMIT: OVER_LIMIT 0/10, OK " + besideADenial},
		{onlyCheck("dee"), "OK: OK " + besideADenial},
		// An exact value wins, then a wildcard, then a bare key. A match without a limit exempts.
		{shop(1, descriptor("path", "/api/login")), "OK: OK 9/10"},
		{shop(1, descriptor("path", "/api/cart")), "OK: OK 19/20"},
		{shop(1, descriptor("path", "/home")), "OK: OK 29/30"},
		{shop(1, descriptor("path", "/api/health")), "OK: OK"},
		// The use stays when a descriptor's own limit rises.
		{shop(5, withOwnLimit("eve", 5)), "OK: OK 0/5"},
		{shop(1, withOwnLimit("eve", 8)), "OK: OK 2/8"},
		// An unknown domain has no limits. An empty one is an error.
		{&rls.RateLimitRequest{Domain: "other", Descriptors: onlyCheck("ann").Descriptors}, "OK: OK"},
		{&rls.RateLimitRequest{Descriptors: onlyCheck("ann").Descriptors}, "error"},
	}
}

func expect(t *testing.T, s *service, steps []step) {
	t.Helper()
	withinOneHour(t, func() error {
		for _, step := range steps {
			got := summary(s.call(t.Context(), 0, step.request))
			failsAsWanted := step.want == "error" && strings.HasPrefix(got, "error")
			if got != step.want && !failsAsWanted {
				return fmt.Errorf("%s\n got %s\nwant %s", describe(step.request), got, step.want)
			}
		}
		return nil
	})
}

func TestKnownAnswers(t *testing.T) {
	for _, allOrNone := range []bool{false, true} {
		t.Run(fmt.Sprint("all_or_none ", allOrNone), func(t *testing.T) {
			s, steps := newSetup(t, allOrNone, tableRules), knownAnswers(allOrNone)
			t.Run("the peer", func(t *testing.T) { expect(t, peerOnRedis(t, s), steps) })
			t.Run("Jatah", func(t *testing.T) { expect(t, jatah(t, s, 1), steps) })
		})
	}
}
