package client

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
)

const (
	// maxItems is a node's default bound for a batch or take-all.
	maxItems = 1000
	// maxBody is the largest body that a node reads.
	maxBody = 1 << 20
	// emptyBatch is the body of a batch without its items.
	emptyBatch = `{"takes":[]}`
)

// Batch decides independent requests in order, in as few HTTP requests as possible, and returns one Decision for each.
// If an HTTP request fails, its takes and all later ones get that error.
func (c *Client) Batch(ctx context.Context, reqs []Request) []Decision {
	takes := encodeTakes(reqs)
	decisions := make([]Decision, 0, len(reqs))
	for len(takes) > 0 {
		n := batchLen(takes)
		resp, err := c.do(ctx, batchCall(takes[:n]))
		var items []attempt
		if err == nil {
			items, err = splitBatch(resp, n)
		}
		if err != nil {
			return append(decisions, failedResult(reqs[len(decisions):], err).Decisions...)
		}
		for _, item := range items {
			d := Decision{Err: item.err}
			switch {
			case item.outcome == unknown:
				d.Err = fmt.Errorf("%w: %w", ErrUncertain, item.err)
			case item.err == nil:
				d = item.resp.decision(reqs[len(decisions)].Key)
			}
			decisions = append(decisions, d)
		}
		takes = takes[n:]
	}
	return decisions
}

// batchLen returns how many of the takes fit into one request, but at least 1.
func batchLen(takes [][]byte) int {
	size := len(emptyBatch)
	for i, take := range takes {
		size += len(take) + 1
		if i == maxItems || size > maxBody {
			return max(i, 1)
		}
	}
	return len(takes)
}

func batchCall(takes [][]byte) *call {
	return &call{method: http.MethodPost, path: "/v1/batch", body: joinTakes(takes).end()}
}

// splitBatch turns the response to a batch of n takes into an attempt for each.
func splitBatch(resp Response, n int) ([]attempt, error) {
	const what = "a result for each take"
	var body struct{ Results []json.RawMessage }
	err := resp.decode(what, &body)
	if err == nil && len(body.Results) != n {
		err = resp.unexpected(what)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUncertain, err)
	}
	items := make([]attempt, n)
	for i, result := range body.Results {
		items[i].resp = Response{Addr: resp.Addr, Body: result}
		items[i].classifyItem()
	}
	return items, nil
}

// classifyItem sets the outcome and the error of one item of a batch.
func (a *attempt) classifyItem() {
	if !bytes.HasPrefix(a.resp.Body, []byte(`{"error"`)) {
		return // a decision, which its caller decodes
	}
	var body struct{ Error json.RawMessage }
	if a.err = a.resp.decode("the result of a take", &body); a.err != nil {
		return
	}
	p := parseProblem(a.resp.Addr, body.Error)
	a.err = p
	switch {
	case p.noOwner():
		a.outcome = unsent
	case p.Is(ErrUnavailable):
		a.outcome = unknown
	}
}

// batcher coalesces concurrent takes. It has at most one request in flight. Each caller does its own retries.
type batcher struct {
	c   *Client
	max int

	mu       sync.Mutex
	inFlight bool
	queue    []*queuedTake // in order of arrival; includes takes whose callers have left
}

// queuedTake is a take that waits to be sent with others.
type queuedTake struct {
	ctx    context.Context
	k      *call
	result chan attempt // buffered, so that the sender never waits for a caller that has left

	// The batcher's lock guards the following fields.

	gone    bool           // its caller no longer waits
	request *sharedRequest // the request that carries the take; nil until it is sent
}

// sharedRequest carries several takes. It is cancelled when its last caller leaves.
type sharedRequest struct {
	cancel  context.CancelCauseFunc
	waiters int
}

// round sends a take at once if no request is in flight, and otherwise queues it for the next one.
func (b *batcher) round(ctx context.Context, k *call, at int) attempt {
	b.mu.Lock()
	if !b.inFlight {
		b.inFlight = true
		b.mu.Unlock()
		defer b.sendNext()
		return b.c.round(ctx, k, at)
	}
	take := &queuedTake{ctx: ctx, k: k, result: make(chan attempt, 1)}
	b.queue = append(b.queue, take)
	b.mu.Unlock()
	select {
	case a := <-take.result:
		return a
	case <-ctx.Done():
		return b.leave(take, at)
	}
}

// leave removes a caller whose context has ended. The other takes in its request go on.
func (b *batcher) leave(take *queuedTake, at int) attempt {
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case a := <-take.result: // the response arrived at the same moment
		return a
	default:
	}
	take.gone = true
	a := attempt{outcome: unsent, at: at, err: errorf("no response: %w", take.ctx.Err())}
	if request := take.request; request != nil {
		a.outcome = unknown
		request.waiters--
		if request.waiters == 0 {
			request.cancel(take.ctx.Err()) // a missed deadline counts against the node
		}
	}
	return a
}

// sendNext is called when a request has returned. It starts the next one if takes are queued.
func (b *batcher) sendNext() {
	b.mu.Lock()
	defer b.mu.Unlock()
	group := b.dequeue()
	switch len(group) {
	case 0:
		b.inFlight = false
	case 1:
		group[0].request = &sharedRequest{cancel: func(error) {}, waiters: 1} // its own context ends it
		go b.sendAlone(group[0])
	default:
		ctx, cancel := context.WithCancelCause(context.Background()) // no single caller may cancel the request
		request := &sharedRequest{cancel, len(group)}
		for _, take := range group {
			take.request = request
		}
		go b.sendGroup(ctx, request, group)
	}
}

// dequeue removes the takes for the next request from the queue.
func (b *batcher) dequeue() (group []*queuedTake) {
	size := len(emptyBatch)
	for len(b.queue) > 0 && len(group) < b.max {
		if take := b.queue[0]; !take.gone {
			size += len(take.k.body) + 1
			if size > maxBody && len(group) > 0 {
				break
			}
			group = append(group, take)
		}
		b.queue[0] = nil
		b.queue = b.queue[1:]
	}
	return group
}

func (b *batcher) sendAlone(take *queuedTake) {
	defer b.sendNext()
	take.result <- b.c.round(take.ctx, take.k, int(b.c.at.Load()))
}

func (b *batcher) sendGroup(ctx context.Context, request *sharedRequest, group []*queuedTake) {
	defer b.sendNext()
	defer request.cancel(nil)
	takes := make([][]byte, len(group))
	for i, take := range group {
		takes[i] = take.k.body
	}
	whole := b.c.round(ctx, batchCall(takes), int(b.c.at.Load()))
	var items []attempt
	if whole.outcome == done && whole.err == nil {
		items, whole.err = splitBatch(whole.resp, len(group))
	}
	for i, take := range group {
		a := whole
		if items != nil {
			a = items[i]
			a.at = whole.at
		}
		take.result <- a
	}
}
