package client

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/internal/errtext"
)

var errProbing = errtext.Errorf("%w: no node answers, and another request is probing them", ErrUnavailable)

// A silence is a period in which no node has answered. Each sign of life replaces it, which ends an outage.
type silence struct {
	// since is when a node last answered, or could not be asked for lack of file descriptors; zero if never.
	since    time.Time
	failedAt atomic.Pointer[time.Time] // when a take last failed in an outage; nil if none has
	probing  atomic.Bool
}

// endSilence notes that there is no reason to assume an outage.
func (c *Client) endSilence() { c.silence.Store(&silence{since: time.Now()}) }

// takeOrProbe sends a take of the middleware, and reports whether it has failed in an outage. Only one take at a time
// waits for nodes that have just been found silent. An older failure says nothing about them, so then all takes try.
func (c *Client) takeOrProbe(ctx context.Context, body []byte) (resp Response, outage bool, err error) {
	s := c.silence.Load()
	if s.probing.Load() {
		return resp, true, errProbing
	}
	if at := s.failedAt.Load(); at != nil && time.Since(*at) < c.timeout {
		if s.probing.Swap(true) {
			return resp, true, errProbing
		}
		defer s.probing.Store(false)
	}
	// A visitor who hangs up must not be able to cause an error, which might select the fallback.
	resp, err = c.do(context.WithoutCancel(ctx), &call{body: body, batchable: true, timeout: c.timeout})
	// After an idle period nobody has answered either, but a full queue says nothing about the nodes.
	if err == nil || errors.Is(err, errQueueFull) || isNoOwner(err) || isRejection(err) {
		return resp, false, err
	}
	outage = c.silence.Load() == s && time.Since(s.since) >= c.timeout
	if outage {
		s.failedAt.Store(new(time.Now()))
	}
	return resp, outage, err
}
