package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"reflect"
	"slices"

	"github.com/jatah-io/jatah/client"
)

func (f *limitsFlags) putFile(ctx context.Context, w, log io.Writer) error {
	all, isList, err := readDefinitions(f.put)
	switch {
	case err != nil:
		return err
	case isList:
		return f.putList(ctx, w, log, all)
	}
	return f.putLimit(ctx, w, all[0].name, all[0].body)
}

// putLimit sends one limit, and prints what that has changed. The node reports any errors.
func (f *limitsFlags) putLimit(ctx context.Context, w io.Writer, name string, body json.RawMessage) error {
	old, err := f.node.call(ctx, http.MethodGet, limitPath(name), nil, http.StatusOK)
	isNew := old.Status == http.StatusNotFound
	if err != nil && !isNew {
		return err
	}
	// The condition makes sure that the printed changes are the true ones.
	f.node.client = nil // so that the next call makes one with the header
	if isNew {
		f.node.header = http.Header{"If-None-Match": {"*"}}
	} else if tag := old.Header.Get("ETag"); tag != "" { // a proxy that compresses may drop it
		f.node.header = http.Header{"If-Match": {tag}}
	}
	r, err := f.node.call(ctx, http.MethodPut, limitPath(name), body, http.StatusOK, http.StatusCreated)
	switch {
	case r.Status == http.StatusPreconditionFailed:
		return fmt.Errorf("%s was changed concurrently, so this change was not applied; review it with `jatah limits "+
			"--json`, and try again", name)
	case err != nil:
		return err
	case f.node.asJSON:
		printAnswer(w, r.Body)
	case isNew:
		printChange(w, "defined", name)
	default:
		return printDifferences(w, name, old.Body, r.Body)
	}
	return nil
}

// printDifferences prints the fields in which two definitions differ. The node has normalized both, so equal values
// have equal JSON.
func printDifferences(w io.Writer, name string, oldJSON, newJSON []byte) error {
	var before, after map[string]json.RawMessage
	if err := errors.Join(json.Unmarshal(oldJSON, &before), json.Unmarshal(newJSON, &after)); err != nil {
		return fmt.Errorf("the response is not the definition of a limit: %w", err)
	}
	if reflect.DeepEqual(before, after) {
		fmt.Fprintf(w, "%s is unchanged\n", name)
		return nil
	}
	printChange(w, "changed", name)
	all := maps.Clone(before)
	maps.Copy(all, after)
	for _, field := range slices.Sorted(maps.Keys(all)) {
		if was, is := string(printableJSON(before[field])), string(printableJSON(after[field])); was != is {
			fmt.Fprintf(w, "  %s: %s -> %s\n", field, cmp.Or(was, "none"), cmp.Or(is, "none"))
		}
	}
	var old client.Limit
	if json.Unmarshal(oldJSON, &old) == nil && isFromCode(old.Origin) {
		fmt.Fprintf(w, "Deployments no longer change this limit. To undo: jatah limits --remove %s\n", name)
	}
	return nil
}
