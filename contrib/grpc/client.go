package jatahgrpc

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/jatah-io/jatah"
)

// UnaryClient delays outgoing calls until the limit admits them, in order for each key. key maps the full method name
// and the target to a key. If key is nil, the target is the key. Prefer a token bucket: see [jatah.Limiter.Wait].
//
// A call that cannot pass before its deadline fails at once with RESOURCE_EXHAUSTED and is not sent. If no owner of the
// key answers in time, the call fails with UNAVAILABLE.
//
// The retries of a gRPC retry policy happen below all interceptors, so the limit does not see them.
func UnaryClient(limit *jatah.Limiter, key func(method, target string) string) grpc.UnaryClientInterceptor {
	return func(
		ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoker grpc.UnaryInvoker,
		opts ...grpc.CallOption,
	) error {
		if err := pace(ctx, limit, key, method, cc.Target()); err != nil {
			return err
		}
		return invoker(ctx, method, req, reply, cc, opts...)
	}
}

// StreamClient is UnaryClient for streams: a stream counts once, when it begins.
func StreamClient(limit *jatah.Limiter, key func(method, target string) string) grpc.StreamClientInterceptor {
	return func(
		ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, streamer grpc.Streamer,
		opts ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		if err := pace(ctx, limit, key, method, cc.Target()); err != nil {
			return nil, err
		}
		return streamer(ctx, desc, cc, method, opts...)
	}
}

func pace(
	ctx context.Context, limit *jatah.Limiter, key func(method, target string) string, method, target string,
) error {
	k := target
	if key != nil {
		k = key(method, target)
	}
	d := limit.Wait(ctx, k, limit.Cost(method))
	switch err := d.Err; {
	case d.OK:
		return nil
	case errors.Is(err, context.Canceled):
		return status.FromContextError(context.Canceled).Err()
	case d.Source == jatah.SourceDeny, d.EmptyShare: // no owner answered, so no limit is known to be reached
		return status.Error(codes.Unavailable, "not sent, limiter unavailable: "+err.Error())
	case errors.Is(err, jatah.ErrDeadline), errors.Is(err, jatah.ErrImpossible),
		errors.Is(err, context.DeadlineExceeded):
		return status.Error(codes.ResourceExhausted, "not sent: "+err.Error())
	}
	return status.Error(codes.Unavailable, "not sent: "+d.Err.Error())
}
