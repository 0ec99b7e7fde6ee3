package inspector

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/lib/topk"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// Any answer is rejected or merged, and never makes a count negative.
func FuzzTopResponse(f *testing.F) {
	for _, a := range []topResponse{{},
		{Limits: []topLimit{{Name: "api",
			Used:   topk.Summary{Span: 1e9, Sample: 1, Items: []topk.Item{{Key: "a", Count: 1, Error: 2}}},
			Denied: topk.Summary{Span: 1e9, Sample: 1}}}}} {
		b := wire.Marshal(&a)
		f.Add(b)
	}
	f.Add([]byte{wire.GroupCode, 5, 0xdd, 0x7f, 0xff, 0xff, 0xff}) // claims 2^31-1 limits
	f.Fuzz(func(t *testing.T, b []byte) {
		a, err := readTop(b, "")
		if err != nil {
			expect.Is(t, "readTop", err, fanout.ErrBadResponse)
			return
		}
		for _, l := range a.Limits {
			s := l.Used
			top := mergeTop(l.Name, []topk.Summary{s, s}, l.Returned, []topk.Summary{l.Denied}, inspect.MaxTop)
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
	got, err := readTop(wire.Marshal(good()), "api")
	expect.Is(t, "a good answer", err, nil)
	expect.Equal(t, "its keys", got.Limits[0].Used.Items, []topk.Item{{Key: "a", Count: 1, Error: 2, Rate: 1}})
	for name, spoil := range map[string]func(a *topResponse){
		"twice":     func(a *topResponse) { a.Limits = append(a.Limits, a.Limits[0]) },
		"other":     func(a *topResponse) { a.Limits[0].Name = "other" },
		"no name":   func(a *topResponse) { a.Limits[0].Name = "" },
		"span":      func(a *topResponse) { a.Limits[0].Used.Span = 0 },
		"long span": func(a *topResponse) { a.Limits[0].Denied.Span = topk.Window + 1 },
		"sample":    func(a *topResponse) { a.Limits[0].Used.Sample = 0 },
		"floor":     func(a *topResponse) { a.Limits[0].Used.Floor = -1 },
		"count":     func(a *topResponse) { a.Limits[0].Used.Items[0].Count = -1 },
		"error":     func(a *topResponse) { a.Limits[0].Used.Items[0].Error = -1 },
		"empty key": func(a *topResponse) { a.Limits[0].Used.Items[0].Key = "" },
		"long key":  func(a *topResponse) { a.Limits[0].Used.Items[0].Key = strings.Repeat("x", spec.MaxKey+1) },
		"key twice": func(a *topResponse) { a.Limits[0].Used.Items = slices.Repeat(a.Limits[0].Used.Items, 2) },
		"many keys": func(a *topResponse) { a.Limits[0].Used.Items = make([]topk.Item, 2*topk.Keys+1) },
	} {
		a := good()
		spoil(&a)
		_, err := readTop(wire.Marshal(&a), "api")
		expect.Is(t, name, err, fanout.ErrBadResponse)
	}
}

// An answer fits even with thousands of limits and long keys.
func TestTopAnswersAreBounded(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	col := New(standalone(t))
	ask := func(limit string) topResponse {
		t.Helper()
		q := wire.Marshal(&topRequest{limit})
		b, err := fanout.Typed(col.handleTop)(context.Background(), "n2", q)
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
		l := define(t, col.parts, limit)
		for i := range 300 {
			hybrid.Take(t.Context(), l, fmt.Sprintf("%0*d", spec.MaxKey, i), 5)
			hybrid.Take(t.Context(), l, fmt.Sprintf("%0*d", spec.MaxKey, i), 5)
		}
	}
	fill("api")
	if a := ask("api"); len(a.Limits[0].Used.Items) < 200 || len(a.Limits[0].Denied.Items) < 200 {
		t.Errorf("%d and %d keys of one limit", len(a.Limits[0].Used.Items), len(a.Limits[0].Denied.Items))
	}
	for i := range 5000 {
		define(t, col.parts, fmt.Sprint(strings.Repeat("x", 50), i))
	}
	fill("also")
	if a := ask(""); len(a.Limits) < 2000 {
		t.Errorf("only %d limits", len(a.Limits))
	}
	if _, err := fanout.Typed(col.handleTop)(context.Background(), "n2", []byte{0xc1}); err == nil {
		t.Error("a question that cannot be read was answered")
	}
}
