package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/lib/userinput"
	"github.com/jatah-io/jatah/internal/web/bodies"
	"github.com/jatah-io/jatah/server/internal/plaintext"
	"github.com/jatah-io/jatah/server/internal/sheet"
)

// The limits of a list of overrides, in bytes. Nearly two million overrides fit.
const (
	maxOverridesFile = 256 << 20
	maxOverrideEntry = 1 << 20
)

// readOverrides reads a whole list.
func readOverrides(path string) ([]*client.Override, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	var list struct {
		bodies.OverridePage
		Overrides overrideList `json:"overrides"`
	}
	text := &io.LimitedReader{R: plaintext.NewReader(file), N: maxOverridesFile + 1}
	in := json.NewDecoder(text)
	in.DisallowUnknownFields()
	switch err := in.Decode(&list); {
	case text.N == 0:
		return nil, fmt.Errorf("%s is larger than %d MiB: list each limit in a file of its own", path, maxOverridesFile>>20)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return nil, fmt.Errorf("%s is empty or was cut off", path)
	case err != nil:
		return nil, fmt.Errorf("%s is not the output of `jatah override list --json`: %s",
			path, userinput.Truncate(err.Error(), 200))
	case list.Overrides == nil || list.Next != "" || !isAtEnd(in):
		return nil, fmt.Errorf("%s is not one whole list, as `jatah override list --json` prints it", path)
	}
	return list.Overrides, nil
}

// isAtEnd reports whether only white space is left. Decoder.More would overlook all that follows a stray bracket.
func isAtEnd(in *json.Decoder) bool {
	_, err := in.Token()
	return errors.Is(err, io.EOF)
}

type overrideList []*client.Override

// UnmarshalJSON rejects a second list. It would replace the first, whose overrides would then be pruned. It stops at
// the first entry that is no override, before a wrong file fills the memory.
func (l *overrideList) UnmarshalJSON(text []byte) error {
	if *l != nil {
		return errors.New(`it has the field "overrides" twice`)
	}
	list := json.NewDecoder(bytes.NewReader(text))
	if first, _ := list.Token(); first != json.Delim('[') {
		return json.Unmarshal(text, (*[]*client.Override)(l)) // null, or an error that names the type
	}
	*l = overrideList{}
	entries := newEntryParser()
	var entry json.RawMessage
	for list.More() {
		if err := list.Decode(&entry); err != nil {
			return err
		}
		o, err := entries.parse(entry)
		if err != nil {
			return err
		}
		*l = append(*l, o)
	}
	return nil
}

// An entryParser parses the entries of a list, until one fails. They share a decoder, because a new one for each entry
// would make more garbage than all the rest of the reading.
type entryParser struct {
	text    bytes.Reader
	decoder *json.Decoder // reads text
}

func newEntryParser() *entryParser {
	p := new(entryParser)
	p.decoder = json.NewDecoder(&p.text)
	p.decoder.DisallowUnknownFields() // so that a misspelt "until" makes no block permanent
	return p
}

func (p *entryParser) parse(text []byte) (*client.Override, error) {
	if len(text) > maxOverrideEntry {
		return nil, fmt.Errorf("an entry is larger than %d MiB", maxOverrideEntry>>20)
	}
	var entry struct {
		client.Override
		Until      string `json:"until"`
		BillingDay int    `json:"billing_day"` // in the lists of earlier versions; it has no effect
	}
	p.text.Reset(text)
	if err := p.decoder.Decode(&entry); err != nil {
		return nil, err
	}
	if entry.Limit == "" || entry.Key == nil && entry.Prefix == nil {
		return nil, fmt.Errorf("an entry needs a limit, and a key or a prefix: %s", text)
	}
	if entry.Until != "" {
		until, hasZone, err := sheet.Time(entry.Until, time.UTC)
		if err != nil || !hasZone {
			return nil, fmt.Errorf("until is %q, want a time with a zone, such as 2027-01-01T00:00:00Z", entry.Until)
		}
		entry.Override.Until = until
	}
	return &entry.Override, nil
}
