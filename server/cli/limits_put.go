package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
)

// putLimit sends the limit in a file, and prints what that has changed. The node reports any mistakes.
func (f *limitsFlags) putLimit(ctx context.Context, w io.Writer) error {
	body, name, err := readDefinition(f.put)
	if err != nil {
		return err
	}
	old, err := f.node.exchange(ctx, http.MethodGet, limitPath(name), nil, http.StatusOK)
	isNew := old.Status == http.StatusNotFound
	if err != nil && !isNew {
		return err
	}
	// The condition makes sure that the printed changes are the true ones.
	node := f.node
	if isNew {
		node = node.withHeader("If-None-Match", "*")
	} else if tag := old.Header.Get("ETag"); tag != "" { // an older node gives none
		node = node.withHeader("If-Match", tag)
	}
	status, answer, err := node.call(ctx, http.MethodPut, limitPath(name), json.RawMessage(body),
		http.StatusOK, http.StatusCreated)
	switch {
	case status == http.StatusPreconditionFailed:
		return fmt.Errorf("somebody has just changed %s, so nothing was changed now; "+
			"look at it with `jatah limits --json`, and try again", name)
	case err != nil:
		return err
	case f.asJSON:
		printAnswer(w, answer)
	case isNew:
		printChange(w, "defined", name)
	default:
		return printDifferences(w, name, old.Body, answer)
	}
	return nil
}

// printDifferences prints each field in which two definitions differ. Both are as the node writes them, so another
// spelling of the same value is no difference.
func printDifferences(w io.Writer, name string, oldJSON, newJSON []byte) error {
	before, err := fieldsOf(oldJSON)
	if err != nil {
		return err
	}
	after, err := fieldsOf(newJSON)
	if err != nil {
		return err
	}
	if maps.Equal(before, after) {
		fmt.Fprintf(w, "%s is unchanged\n", name)
		return nil
	}
	printChange(w, "changed", name)
	all := maps.Clone(before)
	maps.Copy(all, after)
	for _, field := range slices.Sorted(maps.Keys(all)) {
		was, existed := before[field]
		is, exists := after[field]
		switch {
		case !existed:
			fmt.Fprintf(w, "  %s: added, %s\n", field, is)
		case !exists:
			fmt.Fprintf(w, "  %s: removed, was %s\n", field, was)
		case was != is:
			fmt.Fprintf(w, "  %s: %s -> %s\n", field, was, is)
		}
	}
	return nil
}

// fieldsOf returns the fields of a definition as texts. Each plan, override and cost is a field of its own.
func fieldsOf(definition []byte) (map[string]string, error) {
	var limit map[string]any
	d := json.NewDecoder(bytes.NewReader(definition))
	d.UseNumber()
	if err := d.Decode(&limit); err != nil {
		return nil, fmt.Errorf("the answer of the node is not the definition of a limit: %w", err)
	}
	fields := map[string]string{}
	for name, value := range limit {
		members, isGroup := value.(map[string]any)
		items, isList := value.([]any)
		switch {
		case isGroup: // plans or costs
			for member, value := range members {
				fields[fmt.Sprintf("%s %q", strings.TrimSuffix(name, "s"), member)] = textOf(value)
			}
		case isList && name == "overrides":
			for _, item := range items {
				override, _ := item.(map[string]any)
				by := "key"
				if override["prefix"] != nil {
					by = "prefix"
				}
				field := fmt.Sprintf("override of %s %q", by, override[by])
				delete(override, by)
				fields[field] = textOf(override)
			}
		default:
			fields[name] = textOf(value)
		}
	}
	return fields, nil
}

// textOf writes a JSON value for people, such as {burst: 20, rate: 5/min}.
func textOf(value any) string {
	var texts []string
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			texts = append(texts, textOf(item))
		}
		return "[" + strings.Join(texts, ", ") + "]"
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(value)) {
			texts = append(texts, name+": "+textOf(value[name]))
		}
		return "{" + strings.Join(texts, ", ") + "}"
	}
	return fmt.Sprint(value)
}
