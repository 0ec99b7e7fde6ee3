package envoy

import (
	"context"
	"strings"

	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"
)

// Auth checks the token of a call. The method AuthorizeTake of auth.Tokens is an Auth.
//
// name identifies the caller, and is empty for an unknown token. covers says whether the caller may use a limit; nil
// allows all. An error rejects the call, and the client sees its text. An Auth must be safe for concurrent use, and
// must not wait.
type Auth func(token string) (name string, covers func(limit string) bool, err error)

// SetAuth makes auth check the tokens from the next call on, also on open connections. With nil, as at first, a client
// needs no token. It must then be on this machine, or show a certificate that TLS has verified.
func (s *Server) SetAuth(auth Auth) { s.port.auth.Store(&auth) }

// scopeKey finds the function covers of an Auth in the context of a call.
type scopeKey struct{}

// admit authenticates a call by its headers, before gRPC starts a goroutine for it or buffers its message.
func (s *Server) admit(ctx context.Context, call *tap.Info) (context.Context, error) {
	if call.FullMethodName == healthv1.Health_Check_FullMethodName { // probes have no token
		return ctx, nil
	}
	from, _ := peer.FromContext(ctx)
	c := from.AuthInfo.(*conn) // handshaker returns no others
	covers, err := s.identify(c, call.Header["authorization"])
	if err != nil {
		s.warn("a call at the Envoy port was rejected", "peer", from.Addr.String(), "error", err)
		return ctx, err
	}
	c.pooled.Used()
	if covers != nil {
		return context.WithValue(ctx, scopeKey{}, covers), nil
	}
	return ctx, nil
}

func (s *Server) identify(c *conn, authorization []string) (covers func(limit string) bool, err error) {
	auth := *s.port.auth.Load()
	if auth == nil && c.trusted {
		return nil, nil
	}
	if auth == nil {
		return nil, status.Error(codes.PermissionDenied,
			"this port has no tokens, so it serves only clients on its own machine: set tokens_file")
	}
	token, ok := bearerToken(authorization)
	if !ok {
		return nil, status.Error(codes.Unauthenticated,
			`this port needs a token: send "authorization: Bearer TOKEN" once, in Envoy with initial_metadata`)
	}
	name, covers, err := auth(token)
	switch {
	case err != nil && name == "":
		return nil, status.Error(codes.Unauthenticated, err.Error())
	case err != nil:
		return nil, status.Error(codes.PermissionDenied, err.Error())
	}
	c.pooled.Identify(name)
	return covers, nil
}

func bearerToken(authorization []string) (token string, ok bool) {
	if len(authorization) != 1 {
		return "", false
	}
	scheme, token, _ := strings.Cut(authorization[0], " ")
	return strings.TrimSpace(token), strings.EqualFold(scheme, "Bearer")
}

// checkScope returns an error if the token of a call is not for the limit.
func checkScope(ctx context.Context, limit string) error {
	covers, restricted := ctx.Value(scopeKey{}).(func(string) bool)
	if restricted && !covers(limit) {
		return status.Errorf(codes.PermissionDenied,
			"this token is not for the limit %q: add it to the token's limits", limit)
	}
	return nil
}
