package grpcedge_test

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/httpapi/edge"
	"github.com/jatah-io/jatah/httpapi/grpcedge"
)

func TestCallsAndStreamsWaitForATurnInAQueue(t *testing.T) {
	queue := jatah.Limit{Name: "api", Algorithm: jatah.LeakyBucket, Rate: jatah.PerSecond(1), Queue: 5}
	s := &service{watch: func(ss grpc.ServerStreamingServer[healthpb.HealthCheckResponse]) error {
		return ss.Send(&healthpb.HealthCheckResponse{})
	}}
	for _, side := range []string{"server", "client"} {
		synctest.Test(t, func(t *testing.T) {
			node := startNode(t, queue)
			c := serve(t, node, s, []edge.Rule{{Uses: []edge.Use{{Limit: "api", Key: []edge.Part{edge.Text("all")}}}}})
			if side == "client" {
				api, _ := node.Lookup("api")
				c = serve(t, node, s, nil, grpc.WithUnaryInterceptor(grpcedge.UnaryClient(api, nil)),
					grpc.WithStreamInterceptor(grpcedge.StreamClient(api, nil)))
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
