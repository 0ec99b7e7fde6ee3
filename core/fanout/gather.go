package fanout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/lib/parallel"
	"github.com/jatah-io/jatah/internal/lib/wire"
)

const (
	membersTopic = "jatah.fanout.members"
	gatherTopic  = "jatah.fanout.relay" // the name on the wire

	// gatherBatch is how many members a server calls for one request. Their largest responses together still fit
	// into the 16 MiB of a call.
	gatherBatch = 15
	// gatherOverhead bounds the bytes that gathering adds to a request or to its responses, mostly for names.
	gatherOverhead = 8 << 10
	// maxGathers is how many batches a server gathers at once. A query of 1,000 instances has 67, and the cluster runs
	// at most 1,024 calls of all topics.
	maxGathers = 512
)

func maxRequest(topic string) int {
	if topic == gatherTopic {
		return MaxRequest + gatherOverhead
	}
	return MaxRequest
}

func maxResponse(topic string) int {
	if topic == gatherTopic {
		return gatherBatch*MaxResponse + gatherOverhead
	}
	return MaxResponse
}

// membersResponse names the members that only a server knows.
type membersResponse struct {
	Instances []string // those that are connected to it
	Failed    []string // the stateful ones that failed within the grace period
}

type gatherRequest struct {
	To      []string
	Request []byte // see encodeRequest
	Timeout time.Duration
}

type gatherResponse struct {
	Responses [][]byte // in the order of To; empty for a member that did not respond
}

// CallRest is like CallAllWithAbsent for the members that are not in stateful, a result of [Topics.Stateful]. These
// are the other instances and, on an instance, the servers that have failed. The replies are not sorted.
//
// An instance that is not connected to this node is called through the first server that lists it. So a dead
// server hides no member, and a member needs only one working connection.
func (ts *Topics) CallRest(ctx context.Context, stateful []Reply, topic string, request []byte) []Reply {
	if ts.cluster == nil {
		return nil
	}
	ctx, cancel := WithDefaultTimeout(ctx, defaultTimeout)
	defer cancel()
	q := &query{topics: ts, topic: topic, request: request, claimed: map[string]bool{}}
	for _, r := range stateful {
		q.claimed[r.Node] = true
	}
	connected := instanceReplies(q.claim(ts.connected()))
	q.calls.Go(func() { q.add(ts.callEach(ctx, connected, topic, request)...) })
	for _, r := range stateful {
		if r.Err == nil && r.Node != ts.self {
			q.calls.Go(func() { q.callThrough(ctx, r.Node) })
		}
	}
	q.calls.Wait()
	return q.replies
}

// query is the state of one CallRest.
type query struct {
	topics  *Topics
	topic   string
	request []byte
	calls   sync.WaitGroup

	mu      sync.Mutex
	claimed map[string]bool
	replies []Reply
}

// claim returns the names that were not claimed before, so that no member is called twice.
func (q *query) claim(names []string) (fresh []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, name := range names {
		if !q.claimed[name] {
			q.claimed[name] = true
			fresh = append(fresh, name)
		}
	}
	return fresh
}

func (q *query) add(replies ...Reply) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.replies = append(q.replies, replies...)
}

// callThrough calls the unclaimed members that a server lists.
func (q *query) callThrough(ctx context.Context, server string) {
	var listed membersResponse
	b, err := q.topics.Call(ctx, server, membersTopic, nil)
	if err != nil || wire.Unmarshal(b, &listed) != nil {
		return // the other servers list them too
	}
	for batch := range slices.Chunk(q.claim(listed.Instances), gatherBatch) {
		q.calls.Go(func() { q.add(q.gather(ctx, server, batch)...) })
	}
	if self, _ := q.topics.cluster.View().Member(q.topics.self); self.IsInstance {
		for _, name := range q.claim(listed.Failed) {
			q.add(Reply{Node: name, Err: fmt.Errorf("%w: it has failed", ErrNoResponse)})
		}
	}
}

// gather calls some members through a server. If the server fails, they are not Absent, because they probably run, and
// the caller must learn that its result is incomplete. There is no retry, since they may have handled the request.
func (q *query) gather(ctx context.Context, server string, names []string) []Reply {
	// The server gives up first, so that one silent member does not cost the responses of the others.
	deadline, _ := ctx.Deadline()
	timeout := time.Until(deadline) * 3 / 4
	request := gatherRequest{To: names, Request: encodeRequest(q.topic, q.request), Timeout: timeout}
	var a gatherResponse
	b, err := q.topics.Call(ctx, server, gatherTopic, wire.Marshal(&request))
	if err == nil && (wire.Unmarshal(b, &a) != nil || len(a.Responses) != len(names)) {
		err = fmt.Errorf("%w: %s has gathered malformed responses", ErrBadResponse, server)
	}
	replies := instanceReplies(names)
	for i := range replies {
		switch r := &replies[i]; {
		case err != nil:
			r.Err = err
		case len(a.Responses[i]) == 0:
			r.Err, r.Absent = ErrNoResponse, true
		default:
			r.Body, r.Err = decodeResponse(q.topic, a.Responses[i])
			r.At = time.Now()
		}
	}
	return replies
}

func instanceReplies(names []string) []Reply {
	return convert.All(names, func(name string) Reply { return Reply{Node: name, IsInstance: true} })
}

// connected returns the instances that this node can call itself.
func (ts *Topics) connected() (names []string) {
	for _, m := range ts.cluster.View().Members {
		if m.IsInstance {
			names = append(names, m.Name)
		}
	}
	return names
}

func (ts *Topics) serveMembers(context.Context, string, []byte) ([]byte, error) {
	a := membersResponse{Instances: ts.connected()}
	for _, r := range ts.Stateful() {
		if r.Err != nil {
			a.Failed = append(a.Failed, r.Node)
		}
	}
	return wire.Marshal(&a), nil
}

func (ts *Topics) serveGather(ctx context.Context, q gatherRequest) (a gatherResponse, _ error) {
	topic, _, ok := decodeRequest(q.Request)
	if !ok || topic == gatherTopic || len(q.To) > gatherBatch {
		return a, errors.New("the request is too large, or asks to gather in turn")
	}
	ctx, cancel := context.WithTimeout(ctx, q.Timeout)
	defer cancel()
	a.Responses = make([][]byte, len(q.To))
	parallel.Range(q.To, func(i int, name string) {
		a.Responses[i], _ = ts.cluster.Call(ctx, name, q.Request) // an error leaves it empty
	})
	return a, nil
}
