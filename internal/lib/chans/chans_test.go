package chans

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/test/kit/expect"
)

func TestPollingNeverBlocks(t *testing.T) {
	c := make(chan struct{}, 1)
	expect.Equal(t, "closed at first", Closed(c), false)
	Signal(c)
	Signal(c)
	expect.Equal(t, "sent to a full channel", TrySend(c, struct{}{}), false)
	<-c
	close(c)
	expect.Equal(t, "closed in the end", Closed(c), true)
}

func TestAWaitEndsWithWhatComesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		expect.Equal(t, "done within a second", Await(ctx.Done(), time.Second), false)
		expect.Is(t, "a short sleep", SleepContext(ctx, time.Second), nil)
		expect.Is(t, "a long sleep", SleepContext(ctx, time.Hour), context.DeadlineExceeded)
		expect.Is(t, "no sleep after the end", SleepContext(ctx, 0), context.DeadlineExceeded)
		expect.Equal(t, "received after the end", Receive(ctx, nil), false)
		expect.Equal(t, "time", time.Since(start), 3*time.Second)
	})
}
