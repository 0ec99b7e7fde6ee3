package jatahgrpc_test

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	jatahgrpc "github.com/jatah-io/jatah/contrib/grpc"
	"github.com/jatah-io/jatah/middleware"
)

// One node of three founds no cluster, so no key has an owner.
func TestUndecidedCallsAreUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr, err := simnet.New(1).Transport("10.0.0.1:7946")
		if err != nil {
			t.Fatal(err)
		}
		node, err := jatah.Open(t.Context(), jatah.Config{Transport: tr, Expect: 3,
			Logger: slog.New(slog.DiscardHandler), Limits: []jatah.Limit{{Name: "api", Rate: jatah.PerHour(3)}}})
		if err != nil {
			t.Fatal(err)
		}
		defer node.Close()
		api, _ := node.Lookup("api")
		rules := []middleware.Rule{{Uses: []middleware.Use{{Limit: "api", Key: []middleware.Part{middleware.Route()}}}}}
		for side, opts := range map[string][]grpc.DialOption{
			"server": nil, "client": {grpc.WithUnaryInterceptor(jatahgrpc.UnaryClient(api, nil))},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), 275*time.Millisecond)
			if err := check(ctx, serve(t, node, &service{}, rules, opts...)); status.Code(err) != codes.Unavailable {
				t.Errorf("limited by the %s: %v", side, err)
			}
			cancel()
		}
	})
}
