package accesslog

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// The fields that a format finds in a line.
const (
	timeField = iota
	addressField
	pathField
	statusField
	accountField
	forwardedField
	keyField    // Options.Field
	markerField // if a format has it, lines without it are not requests
	fieldCount
)

// fieldNames are the names in Options.Format.
var fieldNames = []string{"time", "address", "path", "status", "account", "forwarded"}

// values are the fields of one line, and point into it. A field that the line lacks is nil.
type values [fieldCount][]byte

// format says where the fields are in a line.
type format struct {
	name    string
	pattern *regexp.Regexp       // nil for JSON and the combined format
	places  [fieldCount]string   // JSON paths, or names of groups; "" for a field that the format lacks
	others  [fieldCount][]string // JSON paths to try, in this order, if a line lacks the field's place

	hasHosts bool // a line in the combined format has begun with a host
}

const combined = "combined"

// ginLine matches a line of gin's default logger, also with the color codes that it writes to a terminal:
//
//	[GIN] 2026/03/02 - 12:00:00 | 200 |    1.2ms |     203.0.113.1 | GET      "/items/1"
var ginLine = regexp.MustCompile(
	`^\[GIN\] (?P<time>[^|]+) \|\S* +(?P<status>\d+) [^|]*\|[^|]*\| *(?P<address>\S*) \|[^"]*"(?P<path>[^"]*)"`)

// formatsFor returns the format of the options, or the built-in formats.
func formatsFor(o Options) ([]format, error) {
	formats := []format{
		{name: combined, places: [fieldCount]string{"time", "address", "path", "status", "account", "forwarded"}},
		// Caddy logs a failed request twice. The line of its error log has no "size".
		{name: "Caddy", places: [fieldCount]string{"ts", "request.remote_ip", "request.uri", "status", "user_id",
			"request.headers." + o.ClientHeader, markerField: "size"}},
		// Traefik can drop any field except "time", which is when it wrote the line. Its guide to time zones drops StartUTC.
		{name: "Traefik", places: [fieldCount]string{"StartUTC", "ClientHost", "RequestPath", "DownstreamStatus",
			"ClientUsername", "request_" + o.ClientHeader},
			others: [fieldCount][]string{timeField: {"StartLocal", "time"}, addressField: {"ClientAddr"}}},
		{name: "gin", pattern: ginLine, places: [fieldCount]string{"time", "address", "path", "status"}},
	}
	if o.ClientHeader != forwardedFor {
		formats[0].places[forwardedField] = ""
	}
	if o.Format != "" {
		f, err := parseFormat(o.Format, o.Field)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrBadFormat, err)
		}
		formats = []format{f}
	}
	for i := range formats {
		places := &formats[i].places
		places[keyField] = o.Field
		if field := slices.Index(fieldNames, o.Field); field >= 0 && places[field] != "" {
			places[keyField] = places[field]
		}
	}
	return formats, nil
}

// parseFormat parses Options.Format. A regular expression may have a group with the name key.
func parseFormat(text, key string) (f format, err error) {
	f.name = "custom"
	members := strings.Split(text, ",")
	if strings.Contains(text, "(") {
		if f.pattern, err = regexp.Compile(text); err != nil {
			return f, err
		}
		members = nil
		for _, name := range f.pattern.SubexpNames() {
			if name != "" && (name != key || slices.Contains(fieldNames, name)) {
				members = append(members, name+"="+name)
			}
		}
	}
	for _, member := range members {
		name, place, _ := strings.Cut(strings.TrimSpace(member), "=")
		field := slices.Index(fieldNames, name)
		switch {
		case place == "":
			return f, fmt.Errorf("%q: %s", member, formatAdvice)
		case field < 0:
			return f, fmt.Errorf("unknown field %q: the fields are %s", name, strings.Join(fieldNames, ", "))
		case f.places[field] != "":
			return f, fmt.Errorf("the field %s is named twice", name)
		}
		f.places[field] = place
	}
	if f.places[timeField] == "" || f.places[addressField] == "" {
		return f, fmt.Errorf("time and address are required: %s", formatAdvice)
	}
	return f, nil
}

const formatAdvice = `give JSON fields, such as time=ts,address=client.ip, or a regular expression, such as ` +
	`'^(?P<address>\S+) (?P<time>\S+)'`

// split finds the fields of a line. It fails if the line is not a request in this format.
func (f *format) split(line []byte, v *values) error {
	*v = values{}
	if f.name == combined {
		return f.splitCombined(line, v)
	}
	if f.pattern == nil {
		return f.splitJSON(line, v)
	}
	match := f.pattern.FindSubmatchIndex(line)
	if match == nil {
		return errNoMatch
	}
	for field, place := range &f.places {
		if group := f.pattern.SubexpIndex(place); group > 0 && match[2*group] >= 0 {
			v[field] = line[match[2*group]:match[2*group+1]]
		}
	}
	return nil
}

func (f *format) splitJSON(line []byte, v *values) error {
	o := object{rest: line}
	for o.next() {
		for field, place := range &f.places {
			if place != "" && v[field] == nil {
				v[field] = o.find(place)
			}
		}
	}
	if !o.closed {
		return errNoObject
	}
	for _, field := range [...]int{timeField, addressField, markerField} {
		for _, place := range f.others[field] {
			if v[field] == nil {
				v[field] = lookup(line, place)
			}
		}
		if f.places[field] != "" && v[field] == nil {
			return fmt.Errorf("it has no field %q", f.places[field])
		}
	}
	for field, value := range v {
		v[field] = text(value, field == forwardedField || field == addressField)
	}
	return nil
}
