// Package fanout sends a request to every member of a cluster and collects the responses. Requests are routed to
// handlers by topic.
//
// An instance knows and reaches only the stateful ones, its servers. So the servers list their instances,
// and gather their responses: see [Topics.CallRest].
package fanout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/internal/lib/lazymap"
	"github.com/jatah-io/jatah/internal/lib/parallel"
	"github.com/jatah-io/jatah/internal/lib/wire"
)

const (
	// MaxRequest is the largest request in bytes.
	MaxRequest = 64 << 10
	// MaxResponse is the largest response in bytes.
	MaxResponse = 1 << 20

	// defaultTimeout applies to a CallAll whose context has no deadline.
	defaultTimeout = 2 * time.Second
	// handlerTimeout bounds the context of a Handler.
	handlerTimeout = 10 * time.Second
	// maxConcurrent is how many requests of one topic a node handles at once. It rejects any more.
	maxConcurrent = 16
)

// Errors reported in Reply.Err.
var (
	// ErrNoResponse means that the member was slow, busy or unreachable. It may have received the request.
	ErrNoResponse = errors.New("jatah: no response")
	// ErrUnknownTopic means that the member has no Handler for the topic.
	ErrUnknownTopic = errors.New("jatah: unknown topic")
	// ErrBadResponse means that the member's Handler failed, or that its response is invalid.
	ErrBadResponse = errors.New("jatah: bad response")
)

// Reply is the result of a request to one member.
type Reply struct {
	Node       string
	IsInstance bool
	Body       []byte    // nil if Err is set
	Err        error     // ErrNoResponse, ErrUnknownTopic or ErrBadResponse
	At         time.Time // when the response arrived here

	// Absent means that the member is an instance and has not responded. That is no failure: such members are killed
	// routinely, and the servers list them for some seconds more.
	Absent bool
}

// Handler serves a request from a member, which may be this node. It may retain request. It should return when ctx is
// done, which happens after at most 10 s. The response may have up to MaxResponse bytes. Only the text of an error
// reaches the caller. If a server gathers for the caller, from is that server.
//
// Up to 16 calls per topic run concurrently. A request is handled at most once, but its sender may still see
// ErrNoResponse and retry, so a Handler should be idempotent.
type Handler func(ctx context.Context, from string, request []byte) ([]byte, error)

// Typed returns a Handler whose request and response are structs, in the encoding of package wire.
func Typed[Q, A any](serve func(context.Context, Q) (A, error)) Handler {
	return func(ctx context.Context, _ string, request []byte) ([]byte, error) {
		var q Q
		if err := wire.Unmarshal(request, &q); err != nil {
			return nil, fmt.Errorf("malformed request: %w", err)
		}
		a, err := serve(ctx, q)
		return wire.Marshal(&a), err
	}
}

// topic is a Handler and the semaphore that limits its concurrency.
type topic struct {
	handler Handler
	slots   chan struct{}
}

// Topics sends and serves the requests of one node. It is safe for concurrent use.
type Topics struct {
	self    string
	leaving func() bool
	cluster *cluster.Cluster // nil: the node runs alone
	byName  lazymap.Map[string, *topic]
}

// New returns the Topics of the node named self. Requests to the node itself fail once leaving returns true.
func New(self string, leaving func() bool) *Topics {
	return &Topics{self: self, leaving: leaving}
}

// Connect routes requests to the members of c. Call it before the first request.
func (ts *Topics) Connect(c *cluster.Cluster) {
	ts.cluster = c
	lazymap.Store(&ts.byName, membersTopic, &topic{ts.serveMembers, make(chan struct{}, maxGathers)})
	lazymap.Store(&ts.byName, gatherTopic, &topic{Typed(ts.serveGather), make(chan struct{}, maxGathers)})
}

// Handle registers the handler for a topic, or removes it if f is nil. The name must be shorter than 255 bytes.
func (ts *Topics) Handle(name string, f Handler) {
	if f == nil {
		lazymap.Delete(&ts.byName, name)
		return
	}
	lazymap.Store(&ts.byName, name, &topic{f, make(chan struct{}, maxConcurrent)})
}

// CallAll sends a request to all members concurrently, including this node, and returns their replies sorted by name.
// It waits until all have responded or ctx is done, and at most 2 s if ctx has no deadline.
//
// Replies that are Absent are omitted. Lost packets are retransmitted. A request larger than MaxRequest fails with
// ErrBadResponse for every member.
func (ts *Topics) CallAll(ctx context.Context, topic string, request []byte) []Reply {
	return slices.DeleteFunc(ts.CallAllWithAbsent(ctx, topic, request), func(r Reply) bool { return r.Absent })
}

// CallAllWithAbsent is like CallAll, but omits no reply.
func (ts *Topics) CallAllWithAbsent(ctx context.Context, topic string, request []byte) []Reply {
	stateful := ts.Stateful()
	rest := make(chan []Reply, 1)
	go func() { rest <- ts.CallRest(ctx, stateful, topic, request) }()
	replies := ts.callEach(ctx, slices.Clone(stateful), topic, request)
	return sorted(append(replies, <-rest...))
}

// CallStateful is like CallAll, but calls only the members of [Topics.Stateful].
func (ts *Topics) CallStateful(ctx context.Context, topic string, request []byte) []Reply {
	return ts.callEach(ctx, ts.Stateful(), topic, request)
}

// callEach fills in the replies that have no error yet.
func (ts *Topics) callEach(ctx context.Context, replies []Reply, topic string, request []byte) []Reply {
	ctx, cancel := WithDefaultTimeout(ctx, defaultTimeout)
	defer cancel()
	parallel.Range(replies, func(i int, _ Reply) {
		if r := &replies[i]; r.Err == nil {
			r.Body, r.Err = ts.Call(ctx, r.Node, topic, request)
			r.At = time.Now()
			r.Absent = r.IsInstance && r.Node != ts.self && errors.Is(r.Err, ErrNoResponse)
		}
	})
	return replies
}

// WithDefaultTimeout is like [context.WithTimeout], but keeps any deadline that ctx has.
func WithDefaultTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, timeout)
}

// sorted sorts replies by name, and returns them.
func sorted(replies []Reply) []Reply {
	slices.SortFunc(replies, func(a, b Reply) int { return cmp.Compare(a.Node, b.Node) })
	return replies
}

// Stateful returns an empty Reply for each stateful member and for this node, sorted by name. A stateful node also
// includes the members that failed within the grace period, with ErrNoResponse.
func (ts *Topics) Stateful() []Reply {
	if ts.cluster == nil {
		return []Reply{{Node: ts.self}}
	}
	var rs []Reply
	v := ts.cluster.View()
	for _, m := range v.Members {
		if !m.IsInstance || m.Name == ts.self {
			rs = append(rs, Reply{Node: m.Name, IsInstance: m.IsInstance})
		}
	}
	for _, l := range v.Lost {
		if age := time.Since(l.Since); !l.Left && age < v.Grace {
			rs = append(rs, Reply{Node: l.Name, Err: fmt.Errorf("%w: it failed %v ago",
				ErrNoResponse, age.Round(time.Second))})
		}
	}
	return sorted(rs)
}

// Call sends a request to one member, which may be this node. It returns the same errors as Reply.Err. It never
// goes through a server, so an instance cannot call another.
func (ts *Topics) Call(ctx context.Context, node, topic string, request []byte) ([]byte, error) {
	if len(request) > maxRequest(topic) {
		return nil, fmt.Errorf("%w: the request has %d bytes, the maximum is %d",
			ErrBadResponse, len(request), MaxRequest)
	}
	var (
		b   []byte
		err error
	)
	if node == ts.self {
		b, err = ts.callSelf(ctx, topic, request)
	} else {
		b, err = ts.cluster.Call(ctx, node, encodeRequest(topic, request))
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoResponse, err)
	}
	return decodeResponse(topic, b)
}

// Ask is [Topics.Call] with a timeout, for a response that is a struct in the encoding of package wire.
func Ask[A any](
	ctx context.Context, ts *Topics, node, topic string, request []byte, timeout time.Duration,
) (a A, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	b, err := ts.Call(ctx, node, topic, request)
	if err == nil {
		err = wire.Unmarshal(b, &a)
	}
	return a, err
}

// callSelf serves a request locally. Like a remote call, it returns as soon as ctx is done.
func (ts *Topics) callSelf(ctx context.Context, topic string, request []byte) ([]byte, error) {
	if ts.leaving() {
		return nil, cluster.ErrClosed
	}
	got := make(chan []byte, 1)
	q := encodeRequest(topic, request) // copies, because the Handler may retain it
	go func() {
		b, _ := ts.Serve(ctx, ts.self, q)
		got <- b
	}()
	select {
	case b := <-got:
		return b, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// version is the first byte of a request. It is followed by the length of the topic, the topic and the body. A response
// is a status followed by the body or an error text. Both are carried by [cluster.Cluster.Call].

const version = 1

// status is the first byte of a response.
type status byte

const (
	statusOK      status = iota
	statusUnknown        // no such topic, or a request of a later version
	statusBusy           // too many concurrent requests for the topic
	statusFailed         // the Handler's error follows
)

func encodeRequest(topic string, request []byte) []byte {
	topic = topic[:min(len(topic), 255)] // no topic is this long, so the result is statusUnknown
	b := make([]byte, 0, 2+len(topic)+len(request))
	b = append(b, version, byte(len(topic)))
	return append(append(b, topic...), request...)
}

func decodeRequest(b []byte) (topic string, request []byte, ok bool) {
	if len(b) < 2 || b[0] != version {
		return "", nil, false
	}
	topicEnd := 2 + int(b[1])
	if len(b) < topicEnd {
		return "", nil, false
	}
	topic, request = string(b[2:topicEnd]), b[topicEnd:]
	return topic, request, len(request) <= maxRequest(topic)
}

func decodeResponse(topic string, b []byte) ([]byte, error) {
	if len(b) == 0 || len(b) > 1+maxResponse(topic) {
		return nil, fmt.Errorf("%w: it has %d bytes", ErrBadResponse, len(b))
	}
	switch body := b[1:]; status(b[0]) {
	case statusOK:
		return body, nil
	case statusUnknown:
		return nil, fmt.Errorf("%w: %q", ErrUnknownTopic, topic)
	case statusBusy:
		return nil, fmt.Errorf("%w: it is busy with other requests of this kind", ErrNoResponse)
	case statusFailed:
		return nil, fmt.Errorf("%w: %s", ErrBadResponse, body)
	default:
		return nil, fmt.Errorf("%w: unknown status %d", ErrBadResponse, b[0])
	}
}

// maxErrorText is the length at which a Handler's error is truncated.
const maxErrorText = 1000

// Serve handles a request from another member. Use it as cluster.Events.Call.
func (ts *Topics) Serve(ctx context.Context, from string, b []byte) ([]byte, error) {
	name, request, ok := decodeRequest(b)
	t, known := lazymap.Load(&ts.byName, name)
	if !ok || !known {
		return []byte{byte(statusUnknown)}, nil
	}
	select {
	case t.slots <- struct{}{}:
		defer func() { <-t.slots }()
	default:
		return []byte{byte(statusBusy)}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, handlerTimeout)
	defer cancel()
	body, err := t.handler(ctx, from, request)
	if err == nil && len(body) > maxResponse(name) {
		err = fmt.Errorf("the response has %d bytes, the maximum is %d", len(body), MaxResponse)
	}
	if err != nil {
		text := err.Error()
		return append([]byte{byte(statusFailed)}, text[:min(len(text), maxErrorText)]...), nil
	}
	return append([]byte{byte(statusOK)}, body...), nil
}
