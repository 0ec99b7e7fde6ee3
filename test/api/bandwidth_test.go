package api_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/contrib/bandwidth"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestBuffersMayExceedTheBurst(t *testing.T) {
	slow, fast, text := jatah.PerSecond(100), jatah.PerSecond(1e6), strings.Repeat("0123456789", 50)
	for _, limit := range []jatah.Limit{
		{Name: "plain", Rate: slow},
		{Name: "override", Rate: fast, Overrides: []jatah.Override{{Key: "k", Rate: slow}}},
		{Name: "child", Rate: fast, Parent: "total"},
		{Name: "in-parts", Rate: fast, Parent: "lowered"},
	} {
		synctest.Test(t, func(t *testing.T) {
			lowered := jatah.Limit{Name: "lowered", Rate: fast, Overrides: []jatah.Override{{Key: "lowered", Rate: slow}}}
			total := jatah.Limit{Name: "total", Rate: slow}
			l, _ := testnode.Start(t, testnode.Config{}, total, lowered, limit).Lookup(limit.Name)
			var out strings.Builder
			start, from := time.Now(), iotest.DataErrReader(strings.NewReader(text))
			_, err := io.Copy(bandwidth.NewWriter(t.Context(), &out, l, "k"), bandwidth.NewReader(t.Context(), from, l, "k"))
			expect.Is(t, limit.Name+": Copy", err, nil)
			expect.Equal(t, limit.Name+": output", out.String(), text)
			expect.Equal(t, limit.Name+": duration", time.Since(start).Round(time.Second/10), 9*time.Second)
		})
	}
}

func TestAFailedWaitEndsTheStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := testnode.Limit(t, testnode.Start(t, testnode.Config{}), jatah.Limit{Name: "bytes", Rate: jatah.PerHour(80),
			Overrides: []jatah.Override{{Key: "none", Rate: jatah.PerHour(0)}}})
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		n, err := bandwidth.NewWriter(ctx, io.Discard, l, "k").Write(make([]byte, 100))
		if n != 80 || !errors.Is(err, context.Canceled) {
			t.Errorf("wrote %d bytes, want 80: %v", n, err)
		}
		r := bandwidth.NewReader(t.Context(), strings.NewReader("abcdef"), l, "none")
		for _, want := range []int{3, 0} {
			if n, err := r.Read(make([]byte, 3)); n != want || !errors.Is(err, jatah.ErrImpossible) {
				t.Errorf("read %d bytes, want %d: %v", n, want, err)
			}
		}
	})
}

// A chunk that exceeds the guarantee would always have to borrow, and lose to the small chunks of a greedy tenant.
func TestAStreamGetsItsGuaranteedRate(t *testing.T) {
	scale.SkipIfQuick(t)
	synctest.Test(t, func(t *testing.T) {
		node := testnode.Start(t, testnode.Config{Limits: []jatah.Limit{
			{Name: "total", Rate: jatah.PerSecond(1e6)},
			{Name: "tenant", Rate: jatah.PerSecond(1e6), Guaranteed: jatah.PerSecond(50_000), Parent: "total"},
		}})
		tenants, _ := node.Lookup("tenant")
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(12*time.Second, cancel)
		var greedy sync.WaitGroup
		defer greedy.Wait()
		for _, key := range []string{"greedy", "greedier"} {
			greedy.Go(func() {
				w, buf := bandwidth.NewWriter(ctx, io.Discard, tenants, key), make([]byte, 4096)
				for ctx.Err() == nil {
					w.Write(buf)
				}
			})
		}
		time.Sleep(2 * time.Second)
		if n, _ := bandwidth.NewWriter(ctx, io.Discard, tenants, "quiet").Write(make([]byte, 1e7)); n < 500_000 {
			t.Errorf("%d bytes in 10 s, want at least 500,000", n)
		}
	})
}

func TestStreamsGoOnOnceTheLimitIsDefined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := testnode.Start(t, testnode.Config{})
		l, _ := n.Lookup("bytes")
		w := bandwidth.NewWriter(t.Context(), io.Discard, l, "k")
		r := bandwidth.NewReader(t.Context(), strings.NewReader("0123456789"), l, "k")
		buf := make([]byte, 4)
		for _, want := range []int{4, 0} { // the first chunk comes with the error
			got, err := r.Read(buf)
			expect.Equal(t, "bytes read", got, want)
			expect.Is(t, "Read", err, jatah.ErrUnknownLimit)
		}
		_, err := w.Write(buf)
		expect.Is(t, "Write", err, jatah.ErrUnknownLimit)

		testnode.Limit(t, n, jatah.Limit{Name: "bytes", Rate: jatah.PerHour(100)})
		_, err = io.Copy(w, r)
		expect.Is(t, "Copy", err, nil)
		state, _ := l.Peek(t.Context(), "k")
		expect.Equal(t, "tokens left after reading 10 bytes and writing 6", state.Remaining, 84)
	})
}
