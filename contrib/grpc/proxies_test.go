package jatahgrpc_test

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/middleware"
)

func TestTheNodesProxiesFindTheCaller(t *testing.T) {
	node := start(t, jatah.Config{TrustedProxies: []string{"1"}})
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

// A REST gateway in the same process dials the server through bufconn, which has no address.
func TestAGatewayInTheProcessIsAProxy(t *testing.T) {
	for proxies, want := range map[string]codes.Code{"": codes.Internal, "unix": codes.OK} {
		node := start(t, jatah.Config{TrustedProxies: strings.Fields(proxies)})
		api := node.MustDefine(jatah.Limit{Name: "api", Rate: jatah.PerDay(1)})
		rules := []middleware.Rule{{Limits: []middleware.RuleLimit{{Limiter: api, Key: middleware.ByIP}}}}
		client := serve(t, node, &service{}, rules)
		for i, want := range []codes.Code{codes.OK, want} {
			ctx := metadata.AppendToOutgoingContext(t.Context(), "x-forwarded-for", fmt.Sprint("203.0.113.", i))
			err := check(ctx, client)
			if status.Code(err) != want || err != nil && !strings.Contains(err.Error(), "JATAH_TRUSTED_PROXIES") {
				t.Errorf("with the proxies %q, visitor %d got %v, want %v", proxies, i, err, want)
			}
		}
	}
}
