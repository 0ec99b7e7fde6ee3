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
	contracts := map[string]int{} // by limit
	unwanted := slices.DeleteFunc(listed, func(o client.Override) bool {
		if isContract(&o) {
			contracts[o.Limit]++
		}
		return !im.prunable[o.Limit] || !isContract(&o) || im.wanted[nameOf(&o)] || hasLostBytes(&o)
	})
	im.total += len(unwanted)
	refusal := im.checkRemovals(unwanted, contracts)
	if im.dryRun {
		for _, o := range unwanted {
			im.count(&o, outcome{result: resultRemoved})
		}
	} else if refusal == nil {
		return inParallel(ctx, unwanted, im.remove)
	}
	return refusal
}

// checkRemovals refuses to remove more than a tenth, and more than ten, of the contracts of a limit. An export that has
// broken off can be a valid file, and only its size gives it away.
func (im *overrideImport) checkRemovals(unwanted []client.Override, contracts map[string]int) error {
	lacking := map[string]int{}
	for _, o := range unwanted {
		if lacking[o.Limit]++; lacking[o.Limit] > max(10, contracts[o.Limit]/10) && len(unwanted) > im.allowedRemovals {
			return exitError{exitFailed, fmt.Errorf("nothing was pruned, because the file lacks more than a tenth of the "+
				"%d permanent overrides of %s; if it is complete, add --allow-removals %d",
				contracts[o.Limit], printable(o.Limit), len(unwanted))}
		}
	}
	return nil
}

// remove removes exactly a listed override, and neither a timed one above it nor one that has replaced it.
func (im *overrideImport) remove(ctx context.Context, o client.Override) error {
	t := target{limit: o.Limit}.as(&o)
	_, t.textPrefix = o.Prefix.(string)
	t.firstParts = o.Prefix != nil && !t.textPrefix
	path := overridesPath + t.query() + "&at=" + url.QueryEscape(o.At.Format(time.RFC3339Nano))
	switch r, err := im.node.call(ctx, http.MethodDelete, path, nil, http.StatusOK); r.Status {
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
