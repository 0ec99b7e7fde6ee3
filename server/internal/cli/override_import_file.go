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
	"github.com/jatah-io/jatah/internal/lib/convert"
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
func readOverrides(path string) ([]client.Override, error) {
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
	return convert.All(list.Overrides, func(o listedOverride) client.Override { return *o.override }), nil
}

// isAtEnd reports whether only white space is left. Decoder.More would overlook all that follows a stray bracket.
func isAtEnd(in *json.Decoder) bool {
	_, err := in.Token()
	return errors.Is(err, io.EOF)
}

type overrideList []listedOverride

// UnmarshalJSON rejects a second list. It would replace the first, whose overrides would then be pruned.
func (l *overrideList) UnmarshalJSON(text []byte) error {
	if *l != nil {
		return errors.New(`it has the field "overrides" twice`)
	}
	return json.Unmarshal(text, (*[]listedOverride)(l))
}

// A listedOverride ends the reading at the first entry that is no override, before a wrong file fills the memory.
type listedOverride struct{ override *client.Override }

// UnmarshalJSON rejects unknown fields, so that a misspelt "until" makes no block permanent.
func (o *listedOverride) UnmarshalJSON(text []byte) error {
	if len(text) > maxOverrideEntry {
		return fmt.Errorf("an entry is larger than %d MiB", maxOverrideEntry>>20)
	}
	var entry struct {
		client.Override
		Until      string `json:"until"`
		BillingDay int    `json:"billing_day"` // in the lists of earlier versions; it has no effect
	}
	in := json.NewDecoder(bytes.NewReader(text))
	in.DisallowUnknownFields()
	if err := in.Decode(&entry); err != nil {
		return err
	}
	if entry.Limit == "" || entry.Key == nil && entry.Prefix == nil {
		return fmt.Errorf("an entry needs a limit, and a key or a prefix: %s", text)
	}
	if entry.Until != "" {
		until, hasZone, err := sheet.Time(entry.Until, time.UTC)
		if err != nil || !hasZone {
			return fmt.Errorf("until is %q, want a time with a zone, such as 2027-01-01T00:00:00Z", entry.Until)
		}
		entry.Override.Until = until
	}
	o.override = &entry.Override
	return nil
}
