package inspect

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/cluster/fanout"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/node/parts"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/topk"
	"github.com/jatah-io/jatah/internal/wire"
)

// alone returns the Node of a running engine without a cluster.
func alone(t *testing.T) *Node {
	parts := &parts.Node{Name: "n1", Logger: slog.New(slog.DiscardHandler), Replicated: make(chan struct{})}
	close(parts.Replicated) // as for any standalone node
	parts.Topics = fanout.New("n1", parts.Leaving.Load)
	parts.Engine = hybrid.New(hybrid.Config{Node: "n1"})
	parts.Engine.Run()
	t.Cleanup(parts.Engine.Close)
	n, _ := newNode(parts)
	return n
}

// Any answer is denied or merged, and never makes a count negative.
func FuzzTopResponse(f *testing.F) {
	for _, a := range []topResponse{{},
		{Limits: []topLimit{{Name: "api",
			Used:   topk.Summary{Span: 1e9, Sample: 1, Items: []topk.Item{{Key: "a", Count: 1, Error: 2}}},
			Denied: topk.Summary{Span: 1e9, Sample: 1}}}}} {
		b := wire.Marshal(&a)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		a, err := readTop(b, "")
		if err != nil {
			expect.Is(t, "readTop", err, fanout.ErrBadResponse)
			return
		}
		for _, l := range a.Limits {
			s := l.Used
			top := mergeTop(l.Name, []topk.Summary{s, s}, l.Returned, []topk.Summary{l.Denied}, MaxTop)
			for _, x := range append(top.Used, top.Denied...) {
				if min(x.Used, x.UsedError, x.Denied, x.DeniedError) < 0 || !(x.UsedRate >= 0) {
					t.Errorf("got %+v, want no negative number", x)
				}
			}
		}
	})
}

func TestTopAnswersThatCannotBe(t *testing.T) {
	good := func() topResponse {
		c := topk.Summary{Span: 1e9, Sample: 1, Items: []topk.Item{{Key: "a", Count: 1, Error: 2}}}
		return topResponse{Limits: []topLimit{{Name: "api", Used: c, Denied: topk.Summary{Span: 1e9, Sample: 1}}}}
	}
	for name, spoil := range map[string]func(a *topResponse){
		"twice":        func(a *topResponse) { a.Limits = append(a.Limits, a.Limits[0]) },
		"other":        func(a *topResponse) { a.Limits[0].Name = "other" },
		"no name":      func(a *topResponse) { a.Limits[0].Name = "" },
		"span":         func(a *topResponse) { a.Limits[0].Used.Span = 0 },
		"long span":    func(a *topResponse) { a.Limits[0].Denied.Span = topk.Window + 1 },
		"sample":       func(a *topResponse) { a.Limits[0].Used.Sample = 0 },
		"floor":        func(a *topResponse) { a.Limits[0].Used.Floor = -1 },
		"count":        func(a *topResponse) { a.Limits[0].Used.Items[0].Count = -1 },
		"error":        func(a *topResponse) { a.Limits[0].Used.Items[0].Error = -1 },
		"empty key":    func(a *topResponse) { a.Limits[0].Used.Items[0].Key = "" },
		"long key":     func(a *topResponse) { a.Limits[0].Used.Items[0].Key = strings.Repeat("x", hybrid.MaxKey+1) },
		"key twice":    func(a *topResponse) { a.Limits[0].Used.Items = slices.Repeat(a.Limits[0].Used.Items, 2) },
		"many keys":    func(a *topResponse) { a.Limits[0].Used.Items = make([]topk.Item, 2*topk.Keys+1) },
		"nothing done": nil,
	} {
		a := good()
		if spoil != nil {
			spoil(&a)
		}
		b := wire.Marshal(&a)
		if _, err := readTop(b, "api"); (err == nil) != (spoil == nil) {
			t.Errorf("%s: got %v, want an error: %t", name, err, spoil != nil)
		}
	}
}

// An answer fits even with thousands of limits and long keys.
func TestTopAnswersAreBounded(t *testing.T) {
	scale.SkipUnderRace(t)
	n := alone(t)
	ask := func(limit string) topResponse {
		t.Helper()
		q := wire.Marshal(&topRequest{limit})
		b, err := n.handleTop(context.Background(), "n2", q)
		if err != nil || len(b) > fanout.MaxResponse {
			t.Fatalf("%d bytes, %v", len(b), err)
		}
		a, err := readTop(b, limit)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	fill := func(limit string) {
		l, err := n.parts.Engine.Define(spec.Spec{Name: limit, Rate: bucket.Per(5, time.Hour), Burst: 5})
		if err != nil {
			t.Fatal(err)
		}
		for i := range 300 {
			l.Take(t.Context(), fmt.Sprintf("%0*d", hybrid.MaxKey, i), 5)
			l.Take(t.Context(), fmt.Sprintf("%0*d", hybrid.MaxKey, i), 5)
		}
	}
	fill("api")
	if a := ask("api"); len(a.Limits[0].Used.Items) < 200 || len(a.Limits[0].Denied.Items) < 200 {
		t.Errorf("%d and %d keys of one limit", len(a.Limits[0].Used.Items), len(a.Limits[0].Denied.Items))
	}
	for i := range 5000 {
		if _, err := n.parts.Engine.Define(spec.Spec{Name: fmt.Sprint(strings.Repeat("x", 50), i),
			Rate: bucket.Per(5, time.Hour), Burst: 5}); err != nil {
			t.Fatal(err)
		}
	}
	fill("also")
	if a := ask(""); len(a.Limits) < 2000 {
		t.Errorf("only %d limits", len(a.Limits))
	}
	if _, err := n.handleTop(context.Background(), "n2", []byte{0xc1}); err == nil {
		t.Error("a question that cannot be read was answered")
	}
}

// False lengths and deep nesting must not take much heap or stack.
func TestTopMessagesTakeNoMoreRoomThanTheyHave(t *testing.T) {
	many := []byte{0xdd, 0x7f, 0xff, 0xff, 0xff} // the head of an array of 2^31-1 elements
	counts := append([]byte{0x91, 0x91, 0x93, 0xa1, 'a', 0x94, 1, 1, 0}, many...)
	deep := append([]byte{0x92, 0x90}, bytes.Repeat([]byte{0x91}, fanout.MaxResponse-3)...)
	n := alone(t)
	for name, b := range map[string][]byte{
		"limits": append([]byte{0x91}, many...), "keys": counts, "fields": many, "no message": {},
		"name": {0x91, 0x91, 0x93, 0xdb, 0x7f, 0xff, 0xff, 0xff}, "unknown": append([]byte{0x92, 0x90}, many...),
		"pairs": {0x92, 0x90, 0xdf, 0x7f, 0xff, 0xff, 0xff}, "bytes": {0x92, 0x90, 0xc6, 0x7f, 0xff, 0xff, 0xff},
		"deep": deep,
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := readTop(b, "")
		_, asked := n.handleTop(t.Context(), "n2", b)
		runtime.ReadMemStats(&after)
		if !errors.Is(err, fanout.ErrBadResponse) || asked == nil {
			t.Errorf("%s: %v, and as a question %v", name, err, asked)
		}
		if used := after.TotalAlloc - before.TotalAlloc; used > 8<<20 {
			t.Errorf("%s: %d bytes took %d MiB to read", name, len(b), used>>20)
		}
		if used := int64(after.StackSys) - int64(before.StackSys); used > 8<<20 {
			t.Errorf("%s: %d bytes took %d MiB of stack to read", name, len(b), used>>20)
		}
	}
}

// A later version may add fields after the known ones.
func TestTopMessagesOfALaterVersion(t *testing.T) {
	type count struct {
		Key                string
		Count, Error, More int64
	}
	type counts struct {
		Span, Sample, Floor int64
		Keys                []count
		More                []string
	}
	type limit struct {
		Name         string
		Used, Denied counts
		Returned     []counts
		More         []byte
	}
	type response struct {
		Limits []limit
		More   []limit
	}
	c := counts{Span: 1e9, Sample: 1, Keys: []count{{"a", 3, 2, 1}, {"b", 2, 0, 1}},
		More: []string{"x", "y"}}
	l := limit{Name: "api", Used: c, Denied: c, More: []byte("more")}
	b := wire.Marshal(&response{Limits: []limit{l}, More: []limit{l}})
	known := topk.Summary{Span: 1e9, Sample: 1,
		Items: []topk.Item{{Key: "a", Count: 3, Error: 2, Rate: 3}, {Key: "b", Count: 2, Rate: 2}}}
	want := topResponse{Limits: []topLimit{{"api", known, known, nil}}}
	got, err := readTop(b, "api")
	expect.Is(t, "readTop", err, nil)
	expect.Equal(t, "response", got, want)
}
