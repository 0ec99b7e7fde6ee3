package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/jatah-io/jatah/internal/lib/errtext"
)

// putList publishes the limits of a list that no file or code defines. One that the node rejects is reported to log,
// and does not keep the others out.
func (f *limitsFlags) putList(ctx context.Context, w, log io.Writer, all []definition) (err error) {
	if f.node.client, err = f.node.newClient(importAttempts); err != nil {
		return err
	}
	before, err := f.node.definitions(ctx)
	if err != nil {
		return err
	}
	answers, rejected := []json.RawMessage{}, 0
	for _, d := range parentsFirst(all) {
		if d.origin == "local" || isFromCode(d.origin) {
			fmt.Fprintf(log, "skipped %s, which comes from %s\n", printable(d.name), definedBy(d.origin))
			continue
		}
		d.keepMeaning(log)
		r, err := f.node.call(ctx, http.MethodPut, limitPath(d.name), d.body, http.StatusOK, http.StatusCreated)
		switch status := r.Status; {
		case status == http.StatusBadRequest, status == http.StatusConflict, status == http.StatusRequestEntityTooLarge:
			rejected++
			fmt.Fprintf(log, "%s: %s\n", printable(d.name), printable(errtext.Message(err)))
			continue
		case err != nil:
			return fmt.Errorf("stopped at %s, and it is safe to repeat the command: %w", printable(d.name), err)
		case f.node.asJSON:
		case before[d.name] == nil:
			printChange(w, "defined", d.name)
		default:
			if err := printDifferences(w, d.name, before[d.name], r.Body); err != nil {
				return err
			}
		}
		answers = append(answers, r.Body)
	}
	if f.node.asJSON {
		err = printJSON(w, map[string]any{"limits": answers})
	}
	switch {
	case rejected > 0:
		return errors.New("some limits were rejected; correct the file, and repeat the command")
	case len(answers) == 0:
		fmt.Fprintln(log, "the list has no published limit, so nothing was changed")
	}
	return err
}

// definitions returns the node's limits as JSON, by name.
func (a *api) definitions(ctx context.Context) (map[string]json.RawMessage, error) {
	list, err := fetch[struct{ Limits []definition }](ctx, a, "/v1/limits")
	if err != nil {
		return nil, err
	}
	byName := make(map[string]json.RawMessage, len(list.Limits))
	for _, d := range list.Limits {
		byName[d.name] = d.body
	}
	return byName, nil
}

// parentsFirst moves each parent before its children, because a node rejects a limit whose parent it lacks.
func parentsFirst(all []definition) (ordered []definition) {
	waiting := make(map[string]definition, len(all))
	for _, d := range all {
		waiting[d.name] = d
	}
	var add func(name string)
	add = func(name string) {
		if d, ok := waiting[name]; ok {
			delete(waiting, name) // first, so that a cycle ends
			add(d.parent)
			ordered = append(ordered, d)
		}
	}
	for _, d := range all {
		add(d.name)
	}
	return ordered
}
