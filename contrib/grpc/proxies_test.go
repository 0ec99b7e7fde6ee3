package jatahgrpc_test

import (
	"fmt"
	"testing"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/middleware"
	"github.com/jatah-io/jatah/test/kit/testnode"
)

func TestTheNodesProxiesFindTheCaller(t *testing.T) {
	node := testnode.Start(t, testnode.Config{TrustedProxies: []string{"1"}})
	api := node.MustDefine(jatah.Limit{Name: "api", Rate: jatah.PerDay(2)})
	rules := []middleware.Rule{{Limits: []middleware.RuleLimit{{Limiter: api, Key: middleware.ByIP}}}}
	client := serve(t, node, &service{}, rules)
	passes := func(forged, caller string) bool {
		ctx := metadata.AppendToOutgoingContext(t.Context(), "x-forwarded-for", forged, "x-forwarded-for", caller)
		_, err := client.Check(ctx, &healthpb.HealthCheckRequest{})
		return err == nil
	}
	for i := range 5 {
		address := fmt.Sprint("203.0.113.", i)
		if !passes("192.0.2.1", address) {
			t.Errorf("the first call of %s failed", address)
		}
		if got, want := passes(address, "198.51.100.1"), i < 2; got != want {
			t.Errorf("call %d of a forger passed: %v, want %v", i, got, want)
		}
	}
}
