package envoy

import (
	"context"

	rlsv3 "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

// health follows the readiness of the node. It has only Check, which Envoy and Kubernetes call.
// Watch is optional in the protocol, and its open streams would delay a shutdown.
type health struct {
	healthv1.UnimplementedHealthServer
	server *Server
}

func (h health) Check(_ context.Context, req *healthv1.HealthCheckRequest) (*healthv1.HealthCheckResponse, error) {
	switch req.GetService() {
	case "", rlsv3.RateLimitService_ServiceDesc.ServiceName:
	case "ratelimit": // the name that envoyproxy/ratelimit has, so its probes keep working
	default:
		return nil, status.Error(codes.NotFound, "this port has no such service: use an empty name")
	}
	ready := h.server.node.Ready() == nil
	if !ready || h.server.port.leaving.Load() {
		return &healthv1.HealthCheckResponse{Status: healthv1.HealthCheckResponse_NOT_SERVING}, nil
	}
	return &healthv1.HealthCheckResponse{Status: healthv1.HealthCheckResponse_SERVING}, nil
}
