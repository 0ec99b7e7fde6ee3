package clustertest

import (
	"context"
	"runtime"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// BenchmarkWait compares Take with a Wait that passes at once, with and without queues for other keys.
func BenchmarkWait(b *testing.B) {
	keys := benchKeys(1)
	end, cancel := context.WithTimeout(context.Background(), time.Hour)
	defer cancel()
	limits := []struct {
		name string
		l    *jatah.Limiter
	}{{"record", benchLimit(b, 100, keys)}, {"escrow", withGrants(b, keys)}}
	for _, x := range limits {
		b.Run("take/"+x.name, func(b *testing.B) {
			for b.Loop() {
				x.l.Take(end, keys[0], 1)
			}
		})
		wait := func(ctx context.Context) func(b *testing.B) {
			return func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					if err := x.l.Wait(ctx, keys[0], 1).Err; err != nil {
						b.Fatal(err)
					}
				}
			}
		}
		b.Run("wait/"+x.name, wait(context.Background()))
		b.Run("deadline/"+x.name, wait(end))
		b.Run("parallel/"+x.name, func(b *testing.B) {
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					x.l.Wait(end, keys[0], 1)
				}
			})
		})
	}
}

// BenchmarkWaitDenied measures requests behind a waiter that fail at once with ErrDeadline.
func BenchmarkWaitDenied(b *testing.B) {
	node := testnode.Start(b, jatah.Config{})
	l := testnode.Limit(b, node, jatah.Limit{Name: "api", Rate: jatah.PerDay(1), Burst: 1})
	l.Take(context.Background(), "k", 1)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { _ = l.Wait(ctx, "k", 1).Err; close(done) }()
	defer func() { cancel(); <-done }()
	for internal(l).Handle().WaitedKeys() == 0 {
		runtime.Gosched()
	}
	end, stop := context.WithTimeout(context.Background(), time.Hour)
	defer stop()
	b.ReportAllocs()
	for b.Loop() {
		if err := l.Wait(end, "k", 1).Err; err == nil {
			b.Fatal("passed")
		}
	}
}
