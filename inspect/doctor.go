package inspect

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/fanout"
)

// doctorTime bounds Doctor where its context has no deadline.
const doctorTime = 5 * time.Second

// Finding is one problem of a cluster, or a note about it.
type Finding struct {
	Check   string   // the name of the check, such as "lease" or "packets"
	Note    bool     // worth knowing; nothing has to be done now
	Nodes   []string // the affected members, sorted
	Problem string   // a sentence
	Advice  string   // what to do, a sentence
}

// Diagnosis is the result of [Node.Doctor].
type Diagnosis struct {
	Node     string    // the node that ran the diagnosis
	Answered []string  // members that responded, sorted
	Missing  []string  // stateful members that did not, sorted
	Findings []Finding // problems first, then notes; empty: all is well
}

// Doctor diagnoses problems in the whole cluster, such as blocked ports or clock skew, and gives advice. Each member
// probes every stateful member and up to 24 stateless ones with small packets, full-size packets and a stream, at most
// once a second.
//
// Doctor waits until all have responded or ctx ends, and for at most 5 s if ctx has no deadline. The only error is
// jatah.ErrClosed.
func (n *Node) Doctor(ctx context.Context) (Diagnosis, error) {
	if n.core.Leaving.Load() {
		return Diagnosis{}, hybrid.ErrClosed
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, doctorTime)
		defer cancel()
	}
	replies := n.core.Topics.Members()
	checkups := make([]*checkup, len(replies))
	var wg sync.WaitGroup
	for i := range replies {
		if r := &replies[i]; r.Err == nil {
			wg.Go(func() { checkups[i], r.Err = n.fetchCheckup(ctx, r.Node) })
		}
	}
	debts := n.peekDebts(ctx)
	wg.Wait()
	w := review{self: n.core.Name, info: n.Info(), expect: n.core.Expect,
		specs: n.core.Engine.Specs(), waited: map[string]uint64{}, debts: debts,
		reports: map[string]*checkup{}, missing: map[string]error{}}
	for _, l := range n.core.Engine.InlineHandles() {
		w.specs = append(w.specs, l.Spec())
	}
	for _, l := range n.core.Engine.Stats().Limits {
		w.waited[l.Name] = l.Waited
	}
	d := Diagnosis{Node: n.core.Name}
	for i, r := range replies {
		if r.Absent() {
			continue
		}
		if r.Err != nil {
			w.missing[r.Node] = r.Err
			d.Missing = append(d.Missing, r.Node)
			continue
		}
		w.reports[r.Node] = checkups[i]
		d.Answered = append(d.Answered, r.Node)
	}
	d.Findings = w.findings()
	return d, nil
}

// AddChecks makes [Node.Doctor], on any member, include the findings of the program around this node, such as a failed
// reload. Doctor sets their Nodes. checks must be safe for concurrent use.
func (n *Node) AddChecks(checks func() []Finding) {
	n.checksMu.Lock()
	defer n.checksMu.Unlock()
	n.checks = append(n.checks, checks)
}

func (n *Node) runChecks() (all []Finding) {
	n.checksMu.Lock()
	checks := n.checks
	n.checksMu.Unlock()
	for _, check := range checks {
		all = append(all, check()...)
	}
	return all
}

// The request selects whether the response comes by UDP or TCP. Doctor tries both, because either may be blocked.
const (
	doctorTopic = "jatah.doctor"
	byPacket    = 'p'
	byStream    = 's'
)

// fetchCheckup queries one member by UDP and TCP, and returns the first response.
func (n *Node) fetchCheckup(ctx context.Context, node string) (*checkup, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		c   *checkup
		err error
	}
	requests := [][]byte{{byPacket}, n.padForStream([]byte{byStream})}
	if node == n.core.Name {
		requests = requests[:1]
	}
	got := make(chan result, len(requests))
	for _, q := range requests {
		go func() {
			sent := time.Now()
			b, err := n.core.Topics.Call(ctx, node, doctorTopic, q)
			if err != nil {
				got <- result{err: err}
				return
			}
			c, err := readCheckup(b)
			if err == nil {
				c.compareClock(sent, time.Now())
			}
			got <- result{c, err}
		}()
	}
	var first error
	for range requests {
		r := <-got
		if r.err == nil {
			return r.c, nil
		}
		first = cmp.Or(first, r.err)
	}
	return nil, first
}

// padForStream pads b with spaces so that it fits no packet and goes over a stream.
func (n *Node) padForStream(b []byte) []byte {
	if n.core.Cluster == nil {
		return b
	}
	return append(b, bytes.Repeat([]byte{' '}, max(0, n.core.Cluster.MaxMessage()+1-len(b)))...)
}

// handleDoctor sends this node's checkup.
func (n *Node) handleDoctor(ctx context.Context, _ string, request []byte) ([]byte, error) {
	begin := time.Now()
	c, err := n.exams.recent(ctx, n.examine)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	c.Wall = now.UnixNano()
	c.Took = now.Sub(begin)
	b, err := json.Marshal(c)
	if err != nil {
		return nil, fmt.Errorf("jatah: doctor: %w", err)
	}
	if len(request) > 0 && request[0] == byStream {
		b = n.padForStream(b)
	}
	return b, nil
}

// readCheckup decodes a response of handleDoctor. It ignores the fields of later versions.
func readCheckup(b []byte) (*checkup, error) {
	var c checkup
	if err := json.Unmarshal(b, &c); err != nil {
		return nil, fmt.Errorf("%w: its health report cannot be read: %w", fanout.ErrBadResponse, err)
	}
	return &c, nil
}

// examEvery is the minimum time between two examinations of a node by itself.
const examEvery = time.Second

// exams lets callers at about the same time share one examination. The zero value is ready.
type exams struct {
	mu   sync.Mutex
	last *exam
}

type exam struct {
	begun time.Time
	done  chan struct{}
	of    checkup // set when done is closed
}

// recent returns the result of an examination that began less than examEvery ago. It starts one if needed.
func (e *exams) recent(ctx context.Context, examine func(context.Context) checkup) (checkup, error) {
	e.mu.Lock()
	x := e.last
	if x == nil || time.Since(x.begun) >= examEvery {
		x = &exam{begun: time.Now(), done: make(chan struct{})}
		e.last = x
		go func() { // the examination is shared, so one caller's context must not end it
			ctx, cancel := context.WithTimeout(context.Background(), doctorTime)
			defer cancel()
			x.of = examine(ctx)
			close(x.done)
		}()
	}
	e.mu.Unlock()
	select {
	case <-x.done:
		return x.of, nil
	case <-ctx.Done():
		return checkup{}, ctx.Err()
	}
}

// maxFindings is how many findings of one check are listed.
const maxFindings = 10

// ordered sorts problems before notes, and both by check. Findings beyond maxFindings are only counted.
func ordered(all []Finding) []Finding {
	slices.SortStableFunc(all, func(a, b Finding) int {
		return cmp.Or(trueFirst(!a.Note, !b.Note), cmp.Compare(a.Check, b.Check))
	})
	var out []Finding
	for len(all) > 0 {
		first := all[0]
		end := slices.IndexFunc(all, func(f Finding) bool { return f.Check != first.Check || f.Note != first.Note })
		if end < 0 {
			end = len(all)
		}
		out = append(out, all[:min(end, maxFindings)]...)
		if more := end - maxFindings; more > 0 {
			out = append(out, Finding{Check: first.Check, Note: first.Note,
				Problem: fmt.Sprintf("There are %d more findings of this kind.", more),
				Advice:  "Fix these first, then run the doctor again."})
		}
		all = all[end:]
	}
	return out
}

// list joins names as in "n1, n2 and n3". It shortens a long list.
func list(names []string) string {
	const most = 8
	switch n := len(names); {
	case n == 0:
		return ""
	case n == 1:
		return names[0]
	case n > most:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), n-most)
	default:
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	}
}

// plural returns, for example, "1 voter" or "2 voters".
func plural[N int | int64 | uint64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
