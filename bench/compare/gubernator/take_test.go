package gubernator_test

import (
	"io"
	"testing"
	"time"

	"github.com/gubernator-io/gubernator/v2"
	"github.com/sirupsen/logrus"
	"google.golang.org/grpc"

	"github.com/jatah-io/jatah/bench/compare/local"
)

func BenchmarkTake(b *testing.B) { local.Takes(b, local.Peer{Name: "gubernator", Open: open}) }

func open(tb testing.TB, limit local.Quota, keys int) (local.Take, func()) {
	ctx, quiet := tb.Context(), logrus.New()
	quiet.SetOutput(io.Discard)
	// The server never listens, but an instance needs one to register with.
	g, err := gubernator.NewV1Instance(gubernator.Config{
		GRPCServers: []*grpc.Server{grpc.NewServer()}, CacheSize: max(2*keys, 50_000), Logger: quiet,
	})
	if err != nil {
		tb.Fatal(err)
	}
	g.SetPeers([]gubernator.PeerInfo{{GRPCAddress: "127.0.0.1:1051", IsOwner: true}})
	take := func(key string) bool {
		res, err := g.GetRateLimits(ctx, &gubernator.GetRateLimitsReq{Requests: []*gubernator.RateLimitReq{
			{Name: "bench", UniqueKey: key, Hits: 1, Limit: limit.Tokens, Duration: limit.Per.Milliseconds()},
		}})
		return err == nil && res.Responses[0].Error == "" && res.Responses[0].Status == gubernator.Status_UNDER_LIMIT
	}
	return take, func() { _ = g.Close() }
}

func TestLibraryAdmitsItsLimit(t *testing.T) {
	const tokens = 100
	take, stop := open(t, local.Quota{Tokens: tokens, Per: time.Hour}, 2)
	defer stop()
	for _, key := range []string{"a", "b"} {
		for i := range 3 * tokens {
			if got, want := take(key), i < tokens; got != want {
				t.Fatalf("take %d of key %s: allowed = %t, want %t", i, key, got, want)
			}
		}
	}
}
