package jatahgrpc_test

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/jatah-io/jatah"
	jatahgrpc "github.com/jatah-io/jatah/contrib/grpc"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

func TestCallsAndStreamsWaitForATurnInAQueue(t *testing.T) {
	queue := jatah.Limit{Name: "api", Algorithm: jatah.LeakyBucket, Rate: jatah.PerSecond(1), Queue: 5}
	s := &service{watch: func(ss grpc.ServerStreamingServer[healthpb.HealthCheckResponse]) error {
		return ss.Send(&healthpb.HealthCheckResponse{})
	}}
	for _, side := range []string{"server", "client"} {
		synctest.Test(t, func(t *testing.T) {
			node := testnode.Start(t, jatah.Config{}, queue)
			c := serve(
				t,
				node,
				s,
				[]middleware.Rule{
					{Limits: []middleware.RuleLimit{{Limit: "api", Key: []middleware.KeyPart{middleware.Constant("all")}}}},
				},
			)
			if side == "client" {
				api, _ := node.Lookup("api")
				c = serve(t, node, s, nil, grpc.WithUnaryInterceptor(jatahgrpc.UnaryClient(api, nil)),
					grpc.WithStreamInterceptor(jatahgrpc.StreamClient(api, nil)))
			}
			began := time.Now()
			for i := range time.Duration(2) {
				if err := check(t.Context(), c); err != nil || time.Since(began) != i*time.Second {
					t.Errorf("%s, call %d: %v after %v", side, i, err, time.Since(began))
				}
			}
			stream, err := c.Watch(t.Context(), &healthpb.HealthCheckRequest{})
			if err == nil {
				_, err = stream.Recv()
			}
			if err != nil || time.Since(began) != 2*time.Second {
				t.Errorf("%s, stream: %v after %v", side, err, time.Since(began))
			}
		})
	}
}
