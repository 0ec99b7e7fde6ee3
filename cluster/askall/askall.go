// Package askall puts a question to all members of a cluster, and collects their answers.
package askall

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

// Bounds of questions that are put to all members.
const (
	// MaxQuestion is the largest question in bytes.
	MaxQuestion = 64 << 10
	// MaxAnswer is the largest answer in bytes.
	MaxAnswer = 1 << 20

	// askAllTime bounds a question whose context has no deadline.
	askAllTime = 2 * time.Second
	// answerTime bounds the context of an Answerer.
	answerTime = 10 * time.Second
	// maxAnswering is how many questions of one topic a node answers at once; it refuses more.
	maxAnswering = 16
)

// Errors of a Reply.
var (
	// ErrNoAnswer means that the member was too slow, busy or gone. It may have heard the question.
	ErrNoAnswer = errors.New("jatah: no answer")
	// ErrUnknownTopic means that the member has no Answerer for the topic.
	ErrUnknownTopic = errors.New("jatah: unknown topic")
	// ErrAnswer means that the member's Answerer failed, or that its answer cannot be used.
	ErrAnswer = errors.New("jatah: the answer is an error")
)

// Reply is the answer of one member.
type Reply struct {
	Node   string
	Answer []byte // nil if Err is set
	Err    error  // ErrNoAnswer, ErrUnknownTopic or ErrAnswer
}

// Answerer answers a question of the member from, which may be this node. It may keep question. It should return when
// ctx ends, after 10 s at the latest. The answer has at most MaxAnswer bytes. An error travels as its text.
//
// Up to 16 calls for one topic run at the same time. Each question causes at most one call. The asker may get
// ErrNoAnswer even so, and ask again. So an Answerer should be idempotent.
type Answerer func(ctx context.Context, from string, question []byte) ([]byte, error)

// topic is an Answerer with its bound.
type topic struct {
	answer Answerer
	slots  chan struct{}
}

// Topics asks and answers questions for one node. It is safe for concurrent use.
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

// Connect makes questions go to the members of c. Call it before the first question.
func (ts *Topics) Connect(c *cluster.Cluster) { ts.cluster = c }

// Answer sets how this node answers a topic. The name has less than 255 bytes. A nil f removes the topic.
func (ts *Topics) Answer(name string, f Answerer) {
	if f == nil {
		lazymap.Delete(&ts.byName, name)
		return
	}
	lazymap.Store(&ts.byName, name, &topic{f, make(chan struct{}, maxAnswering)})
}

// AskAll puts a question to all members at once, this node included. It waits until all have answered or ctx ends.
// Without a deadline it waits at most 2 s. It returns one Reply for each entry of Members.
//
// A question of more than MaxQuestion bytes gets ErrAnswer from all. Lost packets are sent again.
func (ts *Topics) AskAll(ctx context.Context, topic string, question []byte) []Reply {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, askAllTime)
		defer cancel()
	}
	replies := ts.Members()
	var wg sync.WaitGroup
	for i := range replies {
		if r := &replies[i]; r.Err == nil {
			wg.Go(func() {
				r.Answer, r.Err = ts.Ask(ctx, r.Node, topic, question)
			})
		}
	}
	wg.Wait()
	return replies
}

// Members returns an empty Reply for each member, sorted by name. It includes the members that failed within the grace
// period, with ErrNoAnswer.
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
				ErrNoAnswer, age.Round(time.Second))})
		}
	}
	slices.SortFunc(rs, func(a, b Reply) int { return cmp.Compare(a.Node, b.Node) })
	return rs
}

// Ask puts a question to one member, which may be this node. The errors are those of Reply.Err.
func (ts *Topics) Ask(ctx context.Context, node, topic string, question []byte) ([]byte, error) {
	if len(question) > MaxQuestion {
		return nil, fmt.Errorf("%w: the question has %d bytes, at most %d are sent",
			ErrAnswer, len(question), MaxQuestion)
	}
	var (
		b   []byte
		err error
	)
	if node == ts.self {
		b, err = ts.askSelf(ctx, topic, question)
	} else {
		b, err = ts.cluster.Call(ctx, node, encodeQuestion(topic, question))
	}
	switch {
	case errors.Is(err, cluster.ErrRemote): // an older version answers no calls
		return nil, fmt.Errorf("%w: %q at %s: %w", ErrUnknownTopic, topic, node, err)
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrNoAnswer, err)
	}
	return decodeAnswer(topic, b)
}

// askSelf asks this node. Like a call to another node, it returns when ctx ends.
func (ts *Topics) askSelf(ctx context.Context, topic string, question []byte) ([]byte, error) {
	if ts.leaving() {
		return nil, cluster.ErrClosed
	}
	got := make(chan []byte, 1)
	q := encodeQuestion(topic, question) // a copy, because the Answerer may keep it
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

// Questions travel as a cluster.Call. A question has a version, the length of the topic, the topic and the body. An
// answer has a status, and then the body or the text of an error.

const askVersion = 1

// status is the first byte of an answer.
type status byte

const (
	statusOK      status = iota
	statusUnknown        // no such topic, or a question of a later version
	statusBusy           // too many questions of the topic
	statusFailed         // the Answerer's error follows
)

func encodeQuestion(topic string, question []byte) []byte {
	topic = topic[:min(len(topic), 255)] // no topic is this long, so the answer is statusUnknown
	b := make([]byte, 0, 2+len(topic)+len(question))
	b = append(b, askVersion, byte(len(topic)))
	return append(append(b, topic...), question...)
}

func decodeQuestion(b []byte) (topic string, question []byte, ok bool) {
	if len(b) < 2 || b[0] != askVersion {
		return "", nil, false
	}
	topicEnd := 2 + int(b[1])
	if len(b) < topicEnd || len(b) > topicEnd+MaxQuestion {
		return "", nil, false
	}
	return string(b[2:topicEnd]), b[topicEnd:], true
}

func decodeAnswer(topic string, b []byte) ([]byte, error) {
	if len(b) == 0 || len(b) > 1+MaxAnswer {
		return nil, fmt.Errorf("%w: it has %d bytes", ErrAnswer, len(b))
	}
	switch body := b[1:]; status(b[0]) {
	case statusOK:
		return body, nil
	case statusUnknown:
		return nil, fmt.Errorf("%w: %q", ErrUnknownTopic, topic)
	case statusBusy:
		return nil, fmt.Errorf("%w: it is busy with other requests of this kind", ErrNoAnswer)
	case statusFailed:
		return nil, fmt.Errorf("%w: %s", ErrAnswer, body)
	default:
		return nil, fmt.Errorf("%w: status %d is not known here", ErrAnswer, b[0])
	}
}

// maxErrorText is how much of an Answerer's error goes back.
const maxErrorText = 1000

// Serve answers a question of another member. It is the handler for cluster.Events.Call.
func (ts *Topics) Serve(ctx context.Context, from string, b []byte) ([]byte, error) {
	name, question, ok := decodeQuestion(b)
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
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	body, err := t.answer(ctx, from, question)
	if err == nil && len(body) > MaxAnswer {
		err = fmt.Errorf("the answer has %d bytes, at most %d are sent", len(body), MaxAnswer)
	}
	if err != nil {
		text := err.Error()
		return append([]byte{byte(statusFailed)}, text[:min(len(text), maxErrorText)]...), nil
	}
	return append([]byte{byte(statusOK)}, body...), nil
}
