package cli

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/lib/decode"
	"github.com/jatah-io/jatah/internal/lib/userinput"
	"github.com/jatah-io/jatah/server/internal/plaintext"
	"github.com/jatah-io/jatah/server/internal/sheet"
)

// maxOverridesFile is the limit of a list of overrides, in bytes. Nearly two million overrides fit.
const maxOverridesFile = 256 << 20

// An overridePage is the output of "jatah override list --json", after its entries were taken out.
type overridePage struct {
	Overrides []string `yaml:"overrides" want:"overrides"`
	Total     int      `yaml:"total"`
	Next      string   `yaml:"next"`
}

// An overrideEntry is an entry as it is written. The node checks its values, so that a wrong one keeps no other out.
type overrideEntry struct {
	Limit      string   `yaml:"limit"`
	Key        []string `yaml:"key,single,digits" want:"texts"`
	Prefix     []string `yaml:"prefix,single,digits" want:"texts"`
	Plan       string   `yaml:"plan"`
	Rate       string   `yaml:"rate" format:"rate" want:"a rate such as 100/min"`
	Rates      []string `yaml:"rates" format:"rate" want:"rates such as 10/s"`
	Burst      *int64   `yaml:"burst" min:"-1e18"`
	Max        int64    `yaml:"max" min:"-1e18"`
	Guaranteed string   `yaml:"guaranteed" format:"rate" want:"a rate such as 100/min"`
	Block      bool     `yaml:"block"`
	Until      string   `yaml:"until,digits" want:"a time such as 2027-01-01T00:00:00Z"`
	For        string   `yaml:"for" want:"a duration such as 24h, or window"`
	Note       string   `yaml:"note"`
	Plain      bool     `yaml:"plain"`

	// These are in the lists of this or earlier versions. Only At has an effect: it marks a listed entry.
	By         string    `yaml:"by"`
	At         time.Time `yaml:"at" want:"a time such as 2027-01-01T00:00:00Z"`
	Unused     string    `yaml:"unused"`
	BillingDay int       `yaml:"billing_day"`
}

var (
	pageFields      = decode.Compile[overridePage]("a list of overrides", nil)
	entryFormats    = map[string]decode.Format{"rate": {Check: sheet.CheckRates}}
	entryFields     = decode.Compile[overrideEntry]("an override", entryFormats)
	overrideColumns = strings.Fields(
		"limit key key_query prefix plan rate burst max guaranteed block until for note plain")
)

// An overrideFile has the entries of a file, and says where each is, such as "line 3". A message names an entry by its
// place, because its key may be a credential.
type overrideFile struct {
	entries []*client.Override
	places  map[*client.Override]string
}

func (f *overrideFile) add(o *client.Override, unit string, number int) {
	f.entries, f.places[o] = append(f.entries, o), fmt.Sprint(unit, " ", number)
}

// readOverrides reads a whole list, in JSON or CSV. It tells log what it has ignored or assumed.
func readOverrides(path string, log io.Writer) (*overrideFile, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	t, f := table{zone: time.UTC}, &overrideFile{places: map[*client.Override]string{}}
	text, err := io.ReadAll(io.LimitReader(plaintext.NewReader(file), maxOverridesFile+1))
	switch {
	case err != nil:
	case len(text) > maxOverridesFile:
		err = fmt.Errorf("it is larger than %d MiB: list each limit in a file of its own", maxOverridesFile>>20)
	case bytes.IndexAny(bytes.TrimSpace(text), "{[") == 0 || strings.HasSuffix(path, ".json"):
		err = f.readJSON(text)
	default:
		err = f.readRows(&t, text)
	}
	return f, t.finish(path, err, log)
}

// readJSON reads an overridePage, or a bare list of entries.
func (f *overrideFile) readJSON(text []byte) (err error) {
	doc := decode.Document{SkipNull: true, Place: decode.PlaceIn(text)}
	doc.Problem = func(at decode.Value, path, problem string) {
		if err == nil {
			err = fmt.Errorf("%s: %s: %s", doc.Place(at), userinput.Shorten(cmp.Or(path, "the entry")), problem)
		}
	}
	rest, syntax := decode.StreamJSON(text, func(entry decode.Value) {
		if err == nil {
			f.add(readEntry(doc.Root(entry, "")), "entry", len(f.entries)+1)
		}
	})
	if syntax != nil || rest.Shape == decode.Sequence {
		return cmp.Or(syntax, err)
	}
	lowerNames(rest)
	root, page := doc.Root(rest, ""), overridePage{}
	root.Decode(pageFields, &page)
	if root.Field("overrides").Shape != decode.Sequence || page.Next != "" {
		return errors.New("it is not one whole list, as `jatah override list --json` prints it")
	}
	return err
}

// lowerNames changes the names of a group's members in place, because some languages begin them with a capital letter.
func lowerNames(group decode.Value) {
	for i, member := range group.Members {
		group.Members[i].Name.Text = strings.ToLower(member.Name.Text)
	}
}

// readEntry reports the mistakes of an entry to its document.
func readEntry(cur decode.Cursor) *client.Override {
	lowerNames(cur.Value)
	var e overrideEntry
	cur.Decode(entryFields, &e)
	if e.Limit == "" || len(e.Key)+len(e.Prefix) == 0 {
		cur.Report("needs a limit, and a key or a prefix")
	}
	until, hasZone, err := sheet.Time(e.Until, time.UTC)
	if e.Until != "" && (err != nil || !hasZone) {
		cur.Field("until").Report("is %q, want a time with a zone, such as 2027-01-01T00:00:00Z", userinput.Shorten(e.Until))
	}
	// A listed entry is restored as it is: a node has accepted its key, but a restored cluster has no keys in use yet.
	plain := e.Plain || !e.At.IsZero()
	return &client.Override{Limit: e.Limit, Plan: e.Plan, Block: e.Block, Until: until, For: e.For, Note: e.Note,
		Key: asListed(e.Key, false), Prefix: asListed(e.Prefix, cur.Field("prefix").Shape == decode.Sequence),
		Quota: client.Quota{Rate: e.Rate, Rates: e.Rates, Burst: e.Burst, Max: e.Max, Guaranteed: e.Guaranteed},
		At:    e.At, Plain: plain}
}

// asListed returns a key or a prefix as it is read from the node's list, so that the two can be compared.
func asListed(parts []string, isList bool) any {
	switch {
	case len(parts) == 0:
		return nil
	case len(parts) == 1 && !isList:
		return parts[0]
	}
	return convert.All(parts, func(part string) any { return part })
}

// readRows reads a table with one override in each row.
func (f *overrideFile) readRows(t *table, text []byte) error {
	isRow := func(row sheet.Row) bool {
		o, err := parseOverrideRow(t, row)
		return err == nil && (o.Plan != "" || o.Rate != "" || o.Block)
	}
	if err := t.open(bytes.NewReader(text), overrideColumns, "limit", isRow); err != nil {
		return err
	}
	return t.each(func(row sheet.Row) error {
		o, err := parseOverrideRow(t, row)
		f.add(o, "line", row.Line)
		return err
	})
}

func parseOverrideRow(t *table, row sheet.Row) (_ *client.Override, err error) {
	cell := func(column string) string {
		if text := t.cell(row, column); !sheet.IsNull(text) {
			return text
		}
		return ""
	}
	o := &client.Override{Limit: cell("limit"), Plan: cell("plan"), For: cell("for"), Note: cell("note")}
	for _, column := range overrideColumns {
		text := cell(column)
		switch {
		case text == "":
		case column == "prefix":
			o.Prefix = text
		case column == "rate":
			o.Rate, err = t.Rates(text)
		case column == "guaranteed":
			o.Guaranteed, err = t.Rates(text)
		case column == "burst":
			o.Burst = new(int64)
			*o.Burst, err = t.readSigned(text)
		case column == "max":
			o.Max, err = t.readSigned(text)
		case column == "until":
			o.Until, err = t.readTime(text)
		case column == "plain":
			o.Plain = isPlainCell(text)
		case column == "block":
			if o.Block, err = strconv.ParseBool(text); err != nil {
				err = errors.New("want true or false")
			}
		}
		if err != nil {
			return nil, fmt.Errorf("%s is %q, %w", column, userinput.Shorten(text), err)
		}
	}
	if rates := strings.Split(o.Rate, "+"); len(rates) > 1 {
		o.Rate, o.Rates = "", rates
	}
	key, err := t.parseKey(cell("key"), cell("key_query"))
	if cell("key")+cell("key_query") != "" {
		o.Key = asListed(key, false)
	}
	if o.Limit == "" || o.Key == nil && o.Prefix == nil && err == nil {
		return nil, errors.New("the row needs a limit, and a key or a prefix")
	}
	return o, err
}

// readSigned also reads a negative number, such as a database's -1 for unlimited. The node then rejects only that row.
func (t *table) readSigned(cell string) (int64, error) {
	if digits, isNegative := strings.CutPrefix(cell, "-"); isNegative {
		n, err := t.Whole(digits)
		return -n, err
	}
	return t.Whole(cell)
}
