package cli

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/internal/spec"
)

// A list that a node has printed is stored data, so its entries keep the meaning that they had on that node, although
// new ones have stricter rules and other defaults.

// keepMeaning rewrites a listed limit that a node would reject as a new one, and reports that to log. It leaves any
// other error to the node.
func (d *definition) keepMeaning(log io.Writer) {
	listed, err := spec.FromJSON(spec.Spec{}, d.body)
	if err != nil || d.origin == "" {
		return
	}
	if next := listed.Acceptable(); !next.Equal(listed) {
		d.body, _ = spec.ToJSON(next) // it has come from JSON
		change := "gets `calendar: none`, so that its windows still count from 1970"
		if next.Algorithm == spec.Concurrency {
			change = "loses its costs, which had no effect"
		}
		fmt.Fprintln(log, printable(d.name), change)
	}
}

// keepBursts gives a burst of 1 to the listed overrides of a burst_average that have none, because a node stores that
// burst as none. A new override, which lacks the field at, gets the count of its rate instead.
func (a *api) keepBursts(ctx context.Context, all []*client.Override) error {
	lacksBurst := func(o *client.Override) bool { return !o.At.IsZero() && o.Burst == nil && isRaise(o) }
	if !slices.ContainsFunc(all, lacksBurst) {
		return nil
	}
	list, err := fetch[bodies.Limits](ctx, a, "/v1/limits")
	if err != nil {
		return err
	}
	isAverage := map[string]bool{}
	for _, l := range list.Limits {
		isAverage[l.Name] = l.Algorithm == string(spec.BurstAverage)
	}
	for _, o := range all {
		if isAverage[o.Limit] && lacksBurst(o) {
			o.Burst = new(int64(1))
		}
	}
	return nil
}
