package jatahgrpc_test

import (
	"context"
	"fmt"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/jatah-io/jatah"
	jatahgrpc "github.com/jatah-io/jatah/contrib/grpc"
	"github.com/jatah-io/jatah/middleware"
)

// BenchmarkUnaryServer calls the interceptor without a server, under one limit by address.
func BenchmarkUnaryServer(b *testing.B) {
	for _, fields := range []int{3, 30} {
		b.Run(fmt.Sprint("fields=", fields), func(b *testing.B) {
			node := start(b, jatah.Config{}, jatah.Limit{Name: "api", Rate: jatah.PerMinute(1e8)})
			byAddress := forAll(node, "api")
			byAddress[0].Limits[0].Key = middleware.ByIP
			rules, err := middleware.New(node, middleware.Config{Rules: byAddress})
			if err != nil {
				b.Fatal(err)
			}
			md := metadata.Pairs(":authority", "shop", "content-type", "application/grpc", "user-agent", "grpc-go")
			for len(md) < fields {
				md.Set(fmt.Sprint("x-field-", len(md)), "value")
			}
			caller := &peer.Peer{Addr: &net.TCPAddr{IP: net.IPv4(198, 18, 0, 1), Port: 4000}}
			ctx := peer.NewContext(metadata.NewIncomingContext(b.Context(), md), caller)
			ctx = grpc.NewContextWithServerTransportStream(ctx, idleStream{})
			intercept, info := jatahgrpc.UnaryServer(rules), &grpc.UnaryServerInfo{FullMethod: "/shop.Cart/Add"}
			b.ReportAllocs()
			for b.Loop() {
				if _, err := intercept(ctx, nil, info, func(context.Context, any) (any, error) { return nil, nil }); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// idleStream drops the metadata of a response.
type idleStream struct{ grpc.ServerTransportStream }

func (idleStream) SetHeader(metadata.MD) error  { return nil }
func (idleStream) SetTrailer(metadata.MD) error { return nil }
