package jatahgrpc_test

import (
	"fmt"
	"testing"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/jatah-io/jatah"
	jatahgrpc "github.com/jatah-io/jatah/contrib/grpc"
	"github.com/jatah-io/jatah/middleware"
)

func TestStackedInterceptorsDescribeTheTightestLimit(t *testing.T) {
	for _, order := range [][]string{{"wide", "tight"}, {"tight", "wide"}} {
		node := start(t, jatah.Config{},
			jatah.Limit{Name: "wide", Rate: jatah.PerMinute(100)}, jatah.Limit{Name: "tight", Rate: jatah.PerHour(2)})
		var options []grpc.ServerOption
		for _, limit := range order {
			older := middleware.Response{Legacy: true, OmitRateLimit: true}
			rules, err := middleware.New(node, middleware.Config{Rules: forAll(node, limit), Response: older})
			if err != nil {
				t.Fatal(err)
			}
			options = append(options, grpc.ChainUnaryInterceptor(jatahgrpc.UnaryServer(rules)),
				grpc.ChainStreamInterceptor(jatahgrpc.StreamServer(rules)))
		}
		client := connect(t, grpc.NewServer(options...), &service{
			watch: func(s grpc.ServerStreamingServer[healthpb.HealthCheckResponse]) error {
				return s.Send(&healthpb.HealthCheckResponse{})
			},
		})
		expectLeft := func(what string, md metadata.MD, remaining string) {
			t.Helper()
			got := fmt.Sprint(md["ratelimit-limit"], md["ratelimit-remaining"], md["ratelimit-policy"])
			if want := "[2] [" + remaining + "] [2;w=3600]"; got != want {
				t.Errorf("%v: %s has %s, want %s", order, what, got, want)
			}
		}

		var header, trailer metadata.MD
		if err := check(t.Context(), client, grpc.Header(&header), grpc.Trailer(&trailer)); err != nil {
			t.Fatal(err)
		}
		expectLeft("the header of a call", header, "1")
		expectLeft("the trailer of a call", trailer, "1")

		stream, err := client.Watch(t.Context(), &healthpb.HealthCheckRequest{})
		if err != nil {
			t.Fatal(err)
		}
		for err == nil {
			_, err = stream.Recv()
		}
		header, _ = stream.Header()
		expectLeft("the header of a stream", header, "0")
		expectLeft("the trailer of a stream", stream.Trailer(), "0")

		if err := check(t.Context(), client, grpc.Trailer(&trailer)); err == nil {
			t.Fatal("the third call has passed")
		}
		expectLeft("the trailer of a denial", trailer, "0")
	}
}
