package main

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// sample is one reading of the metrics of a process.
type sample struct {
	at     time.Duration
	values map[string]float64
}

// The metrics that are kept.
const (
	mResident = "process_resident_memory_bytes"
	mRoutines = "go_goroutines"
	mFiles    = "process_open_fds"
	mPauses   = "jatah_pauses_total"
	mRejected = `jatah_config_reloads_total{result="rejected"}`
	mBusy     = `jatah_table_entries{kind="tracked"}`
	mRecords  = `jatah_table_entries{kind="owned"}`
	mHistory  = `jatah_memory_bytes{part="denials"}`
	mBudget   = "jatah_memory_limit_bytes"
)

// watch reads the metrics of all nodes from time to time. Safe for concurrent use.
type watch struct {
	load   *load
	nodes  []*node
	web    *http.Client
	mu     sync.Mutex
	last   map[[2]int]sample // by node and process
	paused []event           // pauses that nodes noticed, wherever they came from
}

func newWatch(l *load, nodes []*node, transport http.RoundTripper) *watch {
	web := &http.Client{Transport: transport, Timeout: tryTimeout}
	return &watch{load: l, nodes: nodes, web: web, last: make(map[[2]int]sample)}
}

// run samples until ctx ends.
func (w *watch) run(ctx context.Context, every time.Duration) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		w.all(ctx)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// all samples every node that answers, all at once.
func (w *watch) all(ctx context.Context) {
	var readers sync.WaitGroup
	for _, n := range w.nodes {
		if n.running() != nil {
			readers.Go(func() { w.one(ctx, n) })
		}
	}
	readers.Wait()
}

func (w *watch) one(ctx context.Context, n *node) {
	start := n.started()
	values, err := w.read(ctx, n)
	if err != nil || n.started() != start {
		return // it is down or paused; the next time it answers tells
	}
	s := sample{at: w.load.now(), values: values}
	w.mu.Lock()
	defer w.mu.Unlock()
	before, known := w.last[[2]int{n.index, start}]
	if !known {
		before.at = s.at - time.Second
	}
	if s.values[mPauses] > before.values[mPauses] {
		// A pause is noticed when it is over, so it began some time before.
		w.paused = append(w.paused, event{
			from: before.at - tryTimeout, to: s.at + time.Second, kind: Pause,
			times: int(s.values[mPauses] - before.values[mPauses]), nodes: []int{n.index},
		})
	}
	w.last[[2]int{n.index, start}] = s
}

// value is one metric of a node, now.
func (w *watch) value(ctx context.Context, n *node, name string) (float64, error) {
	values, err := w.read(ctx, n)
	return values[name], err
}

// read gets the metrics that are kept.
func (w *watch) read(ctx context.Context, n *node) (map[string]float64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.http+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept-Encoding", "identity") // a compressor would add 0.8 MiB to the heap that a soak measures
	resp, err := w.web.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("chaos: %s answers its metrics with %s", n.name, resp.Status)
	}
	values := make(map[string]float64)
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		name, text, ok := cutLast(lines.Text())
		if !ok || !kept(name) {
			continue
		}
		if values[name], err = strconv.ParseFloat(text, 64); err != nil {
			return nil, fmt.Errorf("chaos: a metric of %s: %w", n.name, err)
		}
	}
	return values, nil
}

func kept(name string) bool {
	all := []string{mResident, mRoutines, mFiles, mPauses, mRejected, mBusy, mRecords, mHistory, mBudget}
	return slices.Contains(all, name)
}

// cutLast splits a line of metrics at its last space.
func cutLast(line string) (name, value string, ok bool) {
	if i := strings.LastIndexByte(line, ' '); i > 0 && line[0] != '#' {
		return line[:i], line[i+1:], true
	}
	return "", "", false
}
