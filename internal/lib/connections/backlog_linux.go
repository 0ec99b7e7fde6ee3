package connections

import (
	"context"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// AwaitEmptyBacklog returns when no connection waits for ln's Accept, or when ctx ends. Call it just before Close,
// which resets such connections although their callers may have sent a request. A listener that wraps another needs
// the method Unwrap.
func AwaitEmptyBacklog(ctx context.Context, ln net.Listener) {
	if wrapper, ok := ln.(interface{ Unwrap() net.Listener }); ok {
		AwaitEmptyBacklog(ctx, wrapper.Unwrap())
		return
	}
	Control(ln, func(fd int) {
		for ctx.Err() == nil {
			ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
			if ready == 0 && err == nil {
				return
			}
			time.Sleep(time.Millisecond)
		}
	})
}
