// Package chans names the select statements that only poll a channel, or wait for one with a timeout.
package chans

import (
	"context"
	"time"
)

// TrySend sends v unless that would block, and reports whether it did.
func TrySend[T any](c chan<- T, v T) bool {
	select {
	case c <- v:
		return true
	default:
		return false
	}
}

// Signal puts a value into a channel of capacity 1, unless one is there already.
func Signal(c chan<- struct{}) { TrySend(c, struct{}{}) }

// Closed reports whether a channel that is never sent to has been closed.
func Closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Await waits until done is closed. It returns false if the timeout passes first.
func Await(done <-chan struct{}, timeout time.Duration) bool {
	select {
	case <-done:
		return true
	case <-time.After(timeout):
		return false
	}
}

// Sleep waits for d. It returns false if stop is closed first.
func Sleep(stop <-chan struct{}, d time.Duration) bool { return !Await(stop, d) }

// SleepContext waits for d, or returns the error of a context that ends before.
func SleepContext(ctx context.Context, d time.Duration) error {
	if d <= 0 || !Sleep(ctx.Done(), d) {
		return ctx.Err()
	}
	return nil
}

// Receive waits until c delivers or is closed. It returns false if ctx ends first.
func Receive(ctx context.Context, c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}

// Each calls f with each value from c, until ctx ends.
func Each[T any](ctx context.Context, c <-chan T, f func(T)) {
	for {
		select {
		case v := <-c:
			f(v)
		case <-ctx.Done():
			return
		}
	}
}
