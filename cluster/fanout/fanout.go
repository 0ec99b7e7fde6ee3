// Package fanout puts a request to all members of a cluster, and collects their answers.
package fanout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/internal/lazymap"
)

// Bounds of requests that are put to all members.
const (
	// MaxRequest is the largest request in bytes.
	MaxRequest = 64 << 10
	// MaxResponse is the largest answer in bytes.
	MaxResponse = 1 << 20

	// defaultTimeout bounds a request whose context has no deadline.
	defaultTimeout = 2 * time.Second
	// handlerTimeout bounds the context of an Handler.
	handlerTimeout = 10 * time.Second
	// maxConcurrent is how many requests of one topic a node answers at once; it refuses more.
	maxConcurrent = 16
)

// Errors of a Reply.
var (
	// ErrNoResponse means that the member was too slow, busy or gone. It may have heard the request.
	ErrNoResponse = errors.New("jatah: no response")
	// ErrUnknownTopic means that the member has no Handler for the topic.
	ErrUnknownTopic = errors.New("jatah: unknown topic")
	// ErrBadResponse means that the member's Handler failed, or that its answer cannot be used.
	ErrBadResponse = errors.New("jatah: bad response")
)

// Reply is the answer of one member.
type Reply struct {
	Node string
	Body []byte // nil if Err is set
	Err  error  // ErrNoResponse, ErrUnknownTopic or ErrBadResponse
}

// Handler answers a request of the member from, which may be this node. It may keep request. It should return when
// ctx ends, after 10 s at the latest. The answer has at most MaxResponse bytes. An error travels as its text.
//
// Up to 16 calls for one topic run at the same time. Each request causes at most one call. The asker may get
// ErrNoResponse even so, and ask again. So an Handler should be idempotent.
type Handler func(ctx context.Context, from string, request []byte) ([]byte, error)

// topic is an Handler with its bound.
type topic struct {
	handler Handler
	slots   chan struct{}
}

// Topics asks and answers requests for one node. It is safe for concurrent use.
type Topics struct {
	self    string
	leaving func() bool
	cluster *cluster.Cluster // nil: the node runs alone
	byName  lazymap.Map[string, *topic]
}

// New returns the topics of the node called self. The node stops answering itself when leaving returns true.
func New(self string, leaving func() bool) *Topics {
	return &Topics{self: self, leaving: leaving}
}

// Connect makes requests go to the members of c. Call it before the first request.
func (ts *Topics) Connect(c *cluster.Cluster) { ts.cluster = c }

// Answer sets how this node answers a topic. The name has less than 255 bytes. A nil f removes the topic.
func (ts *Topics) Handle(name string, f Handler) {
	if f == nil {
		lazymap.Delete(&ts.byName, name)
		return
	}
	lazymap.Store(&ts.byName, name, &topic{f, make(chan struct{}, maxConcurrent)})
}

// CallAll puts a request to all members at once, this node included. It waits until all have answered or ctx ends.
// Without a deadline it waits at most 2 s. It returns one Reply for each entry of Members.
//
// A request of more than MaxRequest bytes gets ErrBadResponse from all. Lost packets are sent again.
func (ts *Topics) CallAll(ctx context.Context, topic string, request []byte) []Reply {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, defaultTimeout)
		defer cancel()
	}
	replies := ts.Members()
	var wg sync.WaitGroup
	for i := range replies {
		if r := &replies[i]; r.Err == nil {
			wg.Go(func() {
				r.Body, r.Err = ts.Call(ctx, r.Node, topic, request)
			})
		}
	}
	wg.Wait()
	return replies
}

// Members returns an empty Reply for each member, sorted by name. It includes the members that failed within the grace
// period, with ErrNoResponse.
func (ts *Topics) Members() []Reply {
	if ts.cluster == nil {
		return []Reply{{Node: ts.self}}
	}
	var rs []Reply
	v := ts.cluster.View()
	for _, m := range v.Members {
		rs = append(rs, Reply{Node: m.Name})
	}
	for _, l := range v.Lost {
		if age := time.Since(l.Since); !l.Left && age < v.Grace {
			rs = append(rs, Reply{Node: l.Name, Err: fmt.Errorf("%w: it failed %v ago",
				ErrNoResponse, age.Round(time.Second))})
		}
	}
	slices.SortFunc(rs, func(a, b Reply) int { return cmp.Compare(a.Node, b.Node) })
	return rs
}

// Ask puts a request to one member, which may be this node. The errors are those of Reply.Err.
func (ts *Topics) Call(ctx context.Context, node, topic string, request []byte) ([]byte, error) {
	if len(request) > MaxRequest {
		return nil, fmt.Errorf("%w: the request has %d bytes, at most %d are sent",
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
	switch {
	case errors.Is(err, cluster.ErrRemote): // an older version answers no calls
		return nil, fmt.Errorf("%w: %q at %s: %w", ErrUnknownTopic, topic, node, err)
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrNoResponse, err)
	}
	return decodeResponse(topic, b)
}

// callSelf asks this node. Like a call to another node, it returns when ctx ends.
func (ts *Topics) callSelf(ctx context.Context, topic string, request []byte) ([]byte, error) {
	if ts.leaving() {
		return nil, cluster.ErrClosed
	}
	got := make(chan []byte, 1)
	q := encodeRequest(topic, request) // a copy, because the Handler may keep it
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

// Questions travel as a cluster.Call. A request has a version, the length of the topic, the topic and the body. An
// answer has a status, and then the body or the text of an error.

const version = 1

// status is the first byte of an answer.
type status byte

const (
	statusOK      status = iota
	statusUnknown        // no such topic, or a request of a later version
	statusBusy           // too many requests of the topic
	statusFailed         // the Handler's error follows
)

func encodeRequest(topic string, request []byte) []byte {
	topic = topic[:min(len(topic), 255)] // no topic is this long, so the answer is statusUnknown
	b := make([]byte, 0, 2+len(topic)+len(request))
	b = append(b, version, byte(len(topic)))
	return append(append(b, topic...), request...)
}

func decodeRequest(b []byte) (topic string, request []byte, ok bool) {
	if len(b) < 2 || b[0] != version {
		return "", nil, false
	}
	topicEnd := 2 + int(b[1])
	if len(b) < topicEnd || len(b) > topicEnd+MaxRequest {
		return "", nil, false
	}
	return string(b[2:topicEnd]), b[topicEnd:], true
}

func decodeResponse(topic string, b []byte) ([]byte, error) {
	if len(b) == 0 || len(b) > 1+MaxResponse {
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
		return nil, fmt.Errorf("%w: status %d is not known here", ErrBadResponse, b[0])
	}
}

// maxErrorText is how much of an Handler's error goes back.
const maxErrorText = 1000

// Serve answers a request of another member. It is the handler for cluster.Events.Call.
func (ts *Topics) Serve(ctx context.Context, from string, b []byte) ([]byte, error) {
	name, request, ok := decodeRequest(b)
	if !ok {
		return []byte{byte(statusUnknown)}, nil
	}
	t, ok := lazymap.Load(&ts.byName, name)
	if !ok {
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
	if err == nil && len(body) > MaxResponse {
		err = fmt.Errorf("the response has %d bytes, at most %d are sent", len(body), MaxResponse)
	}
	if err != nil {
		text := err.Error()
		return append([]byte{byte(statusFailed)}, text[:min(len(text), maxErrorText)]...), nil
	}
	return append([]byte{byte(statusOK)}, body...), nil
}
