package cli

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/jatah-io/jatah/client"
)

// removeUnwanted removes the permanent overrides that the file lacks. listed is the node's list from before the import,
// so an override that someone sets during the import stays.
func (im *overrideImport) removeUnwanted(ctx context.Context, listed []client.Override) error {
	if len(im.prunable) == 0 {
		fmt.Fprintln(im.log, "warning: the file has no permanent override, so nothing is pruned")
	}
	for _, limit := range slices.Sorted(maps.Keys(im.prunable)) {
		if !im.prunable[limit] { // the rejected entry may be meant for any of the overrides
			fmt.Fprintf(im.log, "%s is not pruned, because one of its entries was rejected\n", printable(limit))
		}
	}
	unwanted := slices.DeleteFunc(listed, func(o client.Override) bool {
		return !im.prunable[o.Limit] || !isContract(&o) || im.wanted[nameOf(&o)] || hasLostBytes(&o)
	})
	im.total += len(unwanted)
	if !im.dryRun {
		return inParallel(ctx, unwanted, im.remove)
	}
	for _, o := range unwanted {
		im.count(&o, outcome{result: resultRemoved})
	}
	return nil
}

// remove removes exactly a listed override, and neither a timed one above it nor one that has replaced it.
func (im *overrideImport) remove(ctx context.Context, o client.Override) error {
	t := target{limit: o.Limit}.as(&o)
	_, t.textPrefix = o.Prefix.(string)
	t.firstParts = o.Prefix != nil && !t.textPrefix
	path := overridesPath + t.query() + "&at=" + url.QueryEscape(o.At.Format(time.RFC3339Nano))
	switch status, _, err := im.node.call(ctx, http.MethodDelete, path, nil, http.StatusOK); status {
	case http.StatusOK, http.StatusNotFound: // 404: an earlier attempt has removed it, or someone else
		im.count(&o, outcome{result: resultRemoved})
	case http.StatusPreconditionFailed:
		im.record(1, func() {
			fmt.Fprintf(im.log, "%s %s has changed during the import, and keeps what it has now\n",
				printable(o.Limit), keysOf(&o))
		})
	default:
		return err
	}
	return nil
}
