package lib_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestPollingNeverBlocks(t *testing.T) {
	c := make(chan struct{}, 1)
	expect.Equal(t, "closed at first", chans.Closed(c), false)
	chans.Signal(c)
	chans.Signal(c)
	expect.Equal(t, "sent to a full channel", chans.TrySend(c, struct{}{}), false)
	<-c
	close(c)
	expect.Equal(t, "closed in the end", chans.Closed(c), true)
}

func TestAWaitEndsWithWhatComesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		expect.Equal(t, "done within a second", chans.Await(ctx.Done(), time.Second), false)
		expect.Is(t, "a short sleep", chans.SleepContext(ctx, time.Second), nil)
		expect.Is(t, "a long sleep", chans.SleepContext(ctx, time.Hour), context.DeadlineExceeded)
		expect.Is(t, "no sleep after the end", chans.SleepContext(ctx, 0), context.DeadlineExceeded)
		expect.Equal(t, "received after the end", chans.Receive(ctx, nil), false)
		expect.Equal(t, "time", time.Since(start), 3*time.Second)
	})
}
