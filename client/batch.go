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
	// maxBody keeps a batch below the 1 MiB that a node reads.
	maxBody = 1 << 20
)

// Batch lets concurrent takes share HTTP requests. The zero value turns sharing off.
//
// While fewer than Calls requests are under way, a take is sent at once and alone. Otherwise it joins the next request.
// The node decides the takes in order and independently.
//
// Sharing saves requests under high load. A slow take delays the others in its request, and all takes if Calls is 1.
// A take with an Idempotency-Key is never shared.
type Batch struct {
	// Max is the most takes in one request, up to 1000. 0 turns sharing off.
	Max int
	// Calls is how many requests may be under way at a time. The default is 1.
	Calls int
}

// batcher shares requests among takes.
type batcher struct {
	c          *Client
	max, calls int

	mu       sync.Mutex
	inFlight int     // requests under way
	waiting  []*item // in order of arrival; includes takes whose callers have left
}

// item is one take that waits to be sent with others.
type item struct {
	ctx    context.Context
	k      *call
	result chan try // buffered, so that the sender never waits for a caller that has left

	// The batcher's lock guards the following fields.

	gone    bool           // its caller no longer waits
	request *sharedRequest // the request that carries the take; nil until it is sent
}

// sharedRequest carries several takes. It is cancelled when its last caller leaves.
type sharedRequest struct {
	cancel context.CancelFunc
	left   int // callers that wait
}

func newBatcher(c *Client, cfg Batch) (*batcher, error) {
	callsWithoutMax := cfg.Calls > 0 && cfg.Max == 0
	switch {
	case cfg.Max < 0 || cfg.Max > maxItems:
		return nil, fmt.Errorf("%w: Batch.Max: %d is not from 0 to %d", ErrConfig, cfg.Max, maxItems)
	case cfg.Calls < 0 || callsWithoutMax:
		return nil, fmt.Errorf("%w: Batch.Calls: %d; it must not be negative, and needs Batch.Max",
			ErrConfig, cfg.Calls)
	case cfg.Max == 0:
		return nil, nil
	}
	return &batcher{c: c, max: cfg.Max, calls: max(1, cfg.Calls)}, nil
}

// take decides one request, perhaps together with others. Each caller has its own retries and pauses.
func (b *batcher) take(ctx context.Context, r Request) (Decision, error) {
	body, err := appendRequest(nil, &r)
	if err != nil {
		return Decision{}, err
	}
	k := b.c.chargingCall(ctx, "/v1/take", body)
	t := b.c.withRetries(ctx, k, func(at int) try {
		if k.idempotencyKey != "" { // a batch has no such keys
			return b.c.round(ctx, k, at)
		}
		return b.round(ctx, k, at)
	})
	if t.err != nil {
		return Decision{}, t.err
	}
	d, err := readDecision(t.answer)
	if err != nil {
		return Decision{}, err
	}
	return d.decision(r.Key), nil
}

// round sends a take at once, or queues it for the next shared request.
func (b *batcher) round(ctx context.Context, k *call, at int) try {
	b.mu.Lock()
	if b.inFlight < b.calls {
		b.inFlight++
		b.mu.Unlock()
		defer b.finished()
		return b.c.round(ctx, k, at)
	}
	it := &item{ctx: ctx, k: k, result: make(chan try, 1)}
	b.waiting = append(b.waiting, it)
	b.mu.Unlock()
	select {
	case t := <-it.result:
		return t
	case <-ctx.Done():
		return b.leave(it, at)
	}
}

// leave removes a caller whose context has ended. The other takes in its request go on.
func (b *batcher) leave(it *item, at int) try {
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case t := <-it.result: // the answer came at the same moment
		return t
	default:
	}
	it.gone = true
	t := try{outcome: unsent, at: at, err: errorf("no answer: %w", it.ctx.Err())}
	if f := it.request; f != nil {
		t.outcome = unknown
		f.left--
		if f.left == 0 {
			f.cancel()
		}
	}
	return t
}

// finished records that a request has returned. It sends the next request if takes are waiting.
func (b *batcher) finished() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.inFlight--
	group := b.group()
	if len(group) == 0 {
		return
	}
	b.inFlight++
	if len(group) == 1 {
		group[0].request = &sharedRequest{cancel: func() {}, left: 1} // its own context ends it
		go b.sendAlone(group[0])
		return
	}
	ctx, cancel := context.WithCancel(context.Background()) // no single caller may cancel the request
	f := &sharedRequest{cancel, len(group)}
	for _, it := range group {
		it.request = f
	}
	go b.sendGroup(ctx, f, group)
}

// group removes the takes for the next request from the queue.
func (b *batcher) group() (group []*item) {
	size := len(`{"takes":[]}`)
	i := 0
	for ; i < len(b.waiting) && len(group) < b.max; i++ {
		it := b.waiting[i]
		b.waiting[i] = nil
		if it.gone {
			continue
		}
		size += len(it.k.body) + 1
		if size > maxBody && len(group) > 0 {
			b.waiting[i] = it
			break
		}
		group = append(group, it)
	}
	b.waiting = b.waiting[i:]
	if len(b.waiting) == 0 {
		b.waiting = nil
	}
	return group
}

func (b *batcher) sendAlone(it *item) {
	defer b.finished()
	it.result <- b.c.round(it.ctx, it.k, int(b.c.at.Load()))
}

func (b *batcher) sendGroup(ctx context.Context, f *sharedRequest, group []*item) {
	defer b.finished()
	defer f.cancel()
	bodies := make([][]byte, len(group))
	for i, it := range group {
		bodies[i] = it.k.body
	}
	k := &call{method: http.MethodPost, path: "/v1/batch", body: joinTakes(bodies)}
	t := b.c.round(ctx, k, int(b.c.at.Load()))
	var results []json.RawMessage
	if t.outcome == done && t.err == nil {
		results, t.err = readResults(t.answer, len(group))
		if t.err != nil {
			t.err = fmt.Errorf("%w: %w", ErrUncertain, t.err)
		}
	}
	for i, it := range group {
		own := t
		if results != nil {
			own.answer.body = results[i]
			own.classifyItem()
		}
		it.result <- own
	}
}

// classifyItem says what the answer to one item means.
func (t *try) classifyItem() {
	if !bytes.HasPrefix(t.answer.body, []byte(`{"error"`)) {
		return // a decision, which its caller reads
	}
	var b struct{ Error json.RawMessage }
	if t.err = t.answer.read("the result of a take", &b); t.err != nil {
		return
	}
	p := parseProblem(b.Error)
	p.Addr = t.answer.addr
	t.err = p
	switch {
	case p.noOwner():
		t.outcome = unsent
	case p.Is(ErrUndecided):
		t.outcome = unknown
	}
}

func joinTakes(bodies [][]byte) []byte {
	n := 16
	for _, body := range bodies {
		n += len(body) + 1
	}
	b := append(make([]byte, 0, n), `{"takes":[`...)
	for i, body := range bodies {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(b, body...)
	}
	return append(b, "]}"...)
}

func appendTakes(rs []Request) ([]byte, error) {
	bodies := make([][]byte, len(rs))
	for i := range rs {
		var err error
		if bodies[i], err = appendRequest(nil, &rs[i]); err != nil {
			return nil, err
		}
	}
	return joinTakes(bodies), nil
}

// readResults splits the answer to a batch of n.
func readResults(a answer, n int) ([]json.RawMessage, error) {
	var b struct{ Results []json.RawMessage }
	if err := a.read("the result of a batch", &b); err != nil {
		return nil, err
	}
	if len(b.Results) != n {
		return nil, unexpected(a.addr, "a batch with one result for each take", nil)
	}
	return b.Results, nil
}

// Result is the answer to one request of a batch: a decision or an error.
type Result struct {
	Decision
	Err error
}

// Batch decides many requests in order and independently, in as few calls as possible. The results have the order of
// the requests. If a call fails, all its requests get that error and no further calls are made.
func (c *Client) Batch(ctx context.Context, rs []Request) []Result {
	results := make([]Result, len(rs))
	for from := 0; from < len(rs); {
		n, body := chunk(rs[from:], results[from:])
		if n == 0 { // a request that cannot be sent; it has its error
			from++
			continue
		}
		if err := c.batch(ctx, body, rs[from:from+n], results[from:from+n]); err != nil {
			for i := from; i < len(rs); i++ {
				results[i].Err = err
			}
			return results
		}
		from += n
	}
	return results
}

// chunk makes the body of as many requests as one call holds.
func chunk(rs []Request, results []Result) (n int, body []byte) {
	var bodies [][]byte
	size := len(`{"takes":[]}`)
	for i := range rs {
		b, err := appendRequest(nil, &rs[i])
		if err != nil {
			if i == 0 { // a later one gets its error when it begins a chunk
				results[0].Err = err
			}
			break
		}
		size += len(b) + 1
		tooLarge := size > maxBody && i > 0
		if i == maxItems || tooLarge {
			break
		}
		bodies = append(bodies, b)
	}
	return len(bodies), joinTakes(bodies)
}

func (c *Client) batch(ctx context.Context, body []byte, rs []Request, results []Result) error {
	a, err := c.do(ctx, &call{method: http.MethodPost, path: "/v1/batch", body: body})
	if err != nil {
		return err
	}
	all, err := readResults(a, len(rs))
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUncertain, err)
	}
	for i := range rs {
		results[i] = resultOf(answer{addr: a.addr, body: all[i]}, rs[i].Key)
	}
	return nil
}

// resultOf reads the answer to one item of a batch.
func resultOf(a answer, key Key) Result {
	t := try{answer: a}
	t.classifyItem()
	if t.outcome == unknown {
		return Result{Err: fmt.Errorf("%w: %w", ErrUncertain, t.err)}
	}
	if t.err != nil {
		return Result{Err: t.err}
	}
	d, err := readDecision(a)
	if err != nil {
		return Result{Err: err}
	}
	return Result{Decision: d.decision(key)}
}
