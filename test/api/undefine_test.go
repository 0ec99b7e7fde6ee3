package api_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestNamesComeAndGo(t *testing.T) {
	scale.SkipIfQuick(t)
	n := testnode.Start(t, testnode.Config{})
	for i := range 1100 {
		name := fmt.Sprintf("%086d@kubernetescrd", i)
		l := n.MustDefine(jatah.Limit{Name: name, Rate: jatah.PerSecond(10)})
		limittest.WantOK(t, name, l.Take(t.Context(), "ada", 1))
		expect.Is(t, "Undefine", n.Undefine(name), nil)
	}
	expect.Equal(t, "limits", len(n.Limits()), 0)
	_, err := n.Define(jatah.Limit{Name: strings.Repeat("n", 101), Rate: jatah.PerSecond(10)})
	expect.Is(t, "a name of 101 characters", err, jatah.ErrInvalidLimit)
}

func TestUndefineRefillsNoKey(t *testing.T) {
	for _, mode := range []jatah.Mode{jatah.Auto, jatah.Split} {
		synctest.Test(t, func(t *testing.T) {
			n, ctx := testnode.Start(t, testnode.Config{}), t.Context()
			limit := jatah.Limit{Name: "api", Rate: jatah.PerDay(100), Mode: mode}
			api := n.MustDefine(limit)
			expect.Equal(t, "takes", limittest.Drain(api, "ada"), 100)
			expect.Is(t, "Undefine", n.Undefine("api"), nil)
			expect.Is(t, "Take", api.Take(ctx, "ada", 1).Err, jatah.ErrUnknownLimit)
			time.Sleep(5 * time.Minute)
			limit.Rate = jatah.PerDay(110) // Define accepts other settings after Undefine
			n.MustDefine(limit)
			expect.Equal(t, "takes with the same Limiter", limittest.Drain(api, "ada"), 10)
		})
	}
}

func TestUndefineRemovesOnlyTheProgramsDefinition(t *testing.T) {
	n := testnode.Start(t, testnode.Config{}, limittest.Hourly("file", 1))
	expect.Is(t, "an unknown name", n.Undefine("unknown"), jatah.ErrUnknownLimit)
	expect.Is(t, "a limit of the file", n.Undefine("file"), jatah.ErrUnknownLimit)

	n.MustDefine(limittest.Hourly("total", 100))
	child := n.MustDefine(jatah.Limit{Name: "child", Rate: jatah.PerHour(1), Parent: "total"})
	expect.Is(t, "a parent", n.Undefine("total"), jatah.ErrInvalidLimit)
	limittest.WantOK(t, "its child", child.Take(t.Context(), "ada", 1))

	_, err := n.Publish(t.Context(), limittest.Hourly("child", 7))
	expect.Is(t, "Publish", err, nil)
	expect.Is(t, "a published limit", n.Undefine("child"), nil)
	expect.Equal(t, "takes under the operator's definition", limittest.Drain(child, "bob"), 7)
	expect.Is(t, "a parent without children", n.Undefine("total"), nil)

	expect.Is(t, "Close", n.Close(), nil)
	expect.Is(t, "after Close", n.Undefine("child"), jatah.ErrClosed)
}

func TestUndefineKeepsTheParentOfAPublishedLimit(t *testing.T) {
	n, ctx := testnode.Start(t, testnode.Config{}), t.Context()
	n.MustDefine(limittest.Hourly("total", 100))
	child, err := n.Publish(ctx, jatah.Limit{Name: "child", Rate: jatah.PerHour(10), Parent: "total"})
	expect.Is(t, "Publish", err, nil)
	expect.ErrorSays(t, "Undefine", n.Undefine("total"), jatah.ErrInvalidLimit, `parent of "child"`)
	limittest.WantOK(t, "the child", child.Take(ctx, "ada", 1))

	_, err = n.Publish(ctx, limittest.Hourly("total", 50))
	expect.Is(t, "Publish of the parent", err, nil)
	expect.Is(t, "Undefine of a parent that is published too", n.Undefine("total"), nil)
	limittest.WantOK(t, "the child of that parent", child.Take(ctx, "ada", 1))
}

func TestTheLargestCountMeansUnlimited(t *testing.T) {
	n := testnode.Start(t, testnode.Config{})
	most, one := jatah.PerSecond(math.MaxInt64), jatah.PerSecond(1)
	for i, limit := range []jatah.Limit{
		{Rate: most},
		{Rate: most, Burst: math.MaxInt64},
		{Rate: jatah.PerDay(math.MaxInt64)},
		{Rate: most, Algorithm: jatah.FixedWindow},
		{Rate: most, Algorithm: jatah.SlidingWindow},
		{Rate: most, Algorithm: jatah.SlidingLog},
		{Rates: []jatah.Rate{most, jatah.PerDay(math.MaxInt64)}},
		{Rate: one, Overrides: []jatah.Override{{Key: "ada", Rate: most}}},
		{Rate: one, Plans: map[string]jatah.Quota{"top": {Rate: most}},
			Overrides: []jatah.Override{{Key: "ada", Plan: "top"}}},
	} {
		limit.Name = fmt.Sprint("api", i)
		written := fmt.Sprint(limit)
		for range 2 { // the second call must recognize the definition
			l, err := n.Define(limit)
			if err != nil {
				t.Fatal(err)
			}
			limittest.WantOK(t, written, l.Take(t.Context(), "ada", 1_000_000))
		}
		expect.Equal(t, "the caller's limit", fmt.Sprint(limit), written)
	}
}
