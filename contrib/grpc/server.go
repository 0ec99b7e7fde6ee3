package jatahgrpc

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/middleware"
)

// UnaryServer limits the unary calls of a server.
func UnaryServer(rules *middleware.RuleSet) grpc.UnaryServerInterceptor {
	warnUnreachable(rules)
	return func(
		ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler,
	) (resp any, err error) {
		ctx, fields := withFields(ctx)
		defer func() { _ = grpc.SetTrailer(ctx, fields()) }()
		v, err := decide(ctx, rules, info.FullMethod)
		if err != nil {
			return nil, err
		}
		done := false
		defer func() { // also when the handler panics
			o := outcomeOf(err, done, 0)
			if m, ok := resp.(proto.Message); ok && done {
				o.Bytes = int64(proto.Size(m))
			}
			v.Settle(ctx, o)
		}()
		resp, err = handler(middleware.NewContext(ctx, v), req)
		done = true
		if err == nil {
			_ = grpc.SetHeader(ctx, fields()) // fails if the handler has sent its header
		}
		return resp, err
	}
}

// StreamServer limits the streams of a server: a stream counts once, when it begins.
func StreamServer(rules *middleware.RuleSet) grpc.StreamServerInterceptor {
	warnUnreachable(rules)
	return func(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) (err error) {
		ctx, fields := withFields(ss.Context())
		defer func() { ss.SetTrailer(fields()) }()
		v, err := decide(ctx, rules, info.FullMethod)
		if err != nil {
			return err
		}
		counted := &stream{ServerStream: ss, ctx: middleware.NewContext(ctx, v), fields: fields}
		done := false
		defer func() { v.Settle(ctx, outcomeOf(err, done, counted.sent)) }()
		err = handler(srv, counted)
		done = true
		return err
	}
}

// warnUnreachable logs the rules that match no call, such as Path("/shop.Orders") without its final "/*". They are not
// an error, because the same rules may also serve HTTP requests.
func warnUnreachable(rules *middleware.RuleSet) {
	const segments = 2 // the service and the method
	for _, name := range rules.UnreachableRules(http.MethodPost, segments) {
		rules.Config().Logger.Warn("a rule matches no gRPC call, which is always POST /package.Service/Method",
			"rule", name)
	}
}

// stream counts the bytes of the messages that are sent. gRPC allows one sender at a time.
type stream struct {
	grpc.ServerStream
	ctx    context.Context
	sent   int64
	fields func() metadata.MD // for the header
	added  sync.Once
}

func (s *stream) Context() context.Context { return s.ctx }

// addFields runs only when the header is about to leave anyway. A client does not retry a call that has sent a header.
func (s *stream) addFields() {
	s.added.Do(func() { _ = s.SetHeader(s.fields()) })
}

func (s *stream) SendHeader(md metadata.MD) error {
	s.addFields()
	return s.ServerStream.SendHeader(md)
}

func (s *stream) SendMsg(m any) error {
	s.addFields()
	err := s.ServerStream.SendMsg(m)
	if p, ok := m.(proto.Message); ok && err == nil {
		s.sent += int64(proto.Size(p))
	}
	return err
}

// decide applies the rules to a call and adds their limits to its fields. The error is the status of a denial.
func decide(ctx context.Context, rules *middleware.RuleSet, method string) (*middleware.Verdict, error) {
	from := ""
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil {
		from = p.Addr.String()
	}
	header, host := headerOf(ctx)
	// Escape the name, because NewRequest unescapes it. A client can send any name to a handler for unknown methods.
	target := (&url.URL{Path: method}).EscapedPath()
	q, err := rules.NewRequest(ctx, http.MethodPost, host, target, from, header)
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, "the name of the method is malformed")
	}
	v := rules.Decide(ctx, q)
	ctx.Value(fieldsKey{}).(*callFields).add(v)
	if v.OK {
		return v, nil
	}
	return v, denial(v)
}

// headerOf converts the metadata to headers, without pseudo-headers and binary values.
func headerOf(ctx context.Context) (h http.Header, host string) {
	md, _ := metadata.FromIncomingContext(ctx)
	h = make(http.Header, len(md))
	for name, values := range md {
		switch {
		case name == ":authority" && len(values) > 0:
			host = values[0]
		case name == "", name[0] == ':', isBinary(name):
		default:
			h[http.CanonicalHeaderKey(name)] = values
		}
	}
	return h, host
}

func isBinary(name string) bool { return name != "-bin" && strings.HasSuffix(name, "-bin") }

// callFields holds the rate limit headers of one call. Metadata can only be appended to, so stacked interceptors merge
// their limits here, and the outermost sends the result.
type callFields struct {
	mu     sync.Mutex // an interceptor between ours may start a goroutine
	header http.Header
}

type fieldsKey struct{}

// withFields returns a context that has callFields, and a function for the metadata that the caller must send.
func withFields(ctx context.Context) (context.Context, func() metadata.MD) {
	if ctx.Value(fieldsKey{}) != nil {
		return ctx, func() metadata.MD { return nil }
	}
	f := &callFields{header: http.Header{}}
	return context.WithValue(ctx, fieldsKey{}, f), f.metadata
}

func (f *callFields) add(v *middleware.Verdict) {
	f.mu.Lock()
	defer f.mu.Unlock()
	v.SetHeaders(f.header)
}

// metadata omits grpc-retry-pushback-ms, which would replace the client's backoff and ignore its deadline: all calls of
// a burst would retry for the same token.
func (f *callFields) metadata() metadata.MD {
	f.mu.Lock()
	defer f.mu.Unlock()
	md := make(metadata.MD, len(f.header))
	for name, values := range f.header {
		md.Set(name, values...) // in lower case
	}
	return md
}

func denial(v *middleware.Verdict) error {
	switch {
	case errors.Is(v.Err, middleware.ErrRequest):
		return status.Error(codes.InvalidArgument, v.Err.Error())
	case errors.Is(v.Err, middleware.ErrConfig):
		return status.Error(codes.Internal, v.Err.Error())
	case v.Unavailable():
		return status.Error(codes.Unavailable, "the rate limiter is unavailable; try again")
	}
	st := status.New(codes.ResourceExhausted, "too many requests")
	if v.Blocked {
		st = status.New(codes.ResourceExhausted, "the operator of this service has blocked these calls")
	}
	if v.RetryAfter == jatah.Never {
		return st.Err()
	}
	retry := &errdetails.RetryInfo{RetryDelay: durationpb.New(roundUp(v.RetryAfter))}
	if with, err := st.WithDetails(retry); err == nil {
		st = with
	}
	return st.Err()
}

// roundUp rounds a wait up to milliseconds, so that the client does not retry too early.
func roundUp(d time.Duration) time.Duration {
	return (d + time.Millisecond - 1).Truncate(time.Millisecond)
}

// outcomeOf describes a call by the code that the caller gets. gRPC turns the error of a context into a code only after
// all interceptors have returned.
func outcomeOf(err error, returned bool, sent int64) middleware.Outcome {
	st, ok := status.FromError(err)
	if !ok {
		st = status.FromContextError(err)
	}
	return middleware.Outcome{
		Status: middleware.StatusOfGRPC(uint32(st.Code())), Bytes: sent, Failed: !returned,
		PlainError: st.Code() == codes.Unknown,
	}
}
