package compat

import (
	"fmt"
	"go/types"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
	"golang.org/x/tools/go/packages"
)

type object = map[string]any

// A document is a JSON schema or an OpenAPI description.
type document struct {
	root   object
	dotted bool     // a field is named with its parents, such as cluster.bind
	refs   []string // those that are being followed, since a schema may contain itself
}

func (v *tree) document(t *testing.T, path string) (d document) {
	must(t, yaml.Unmarshal([]byte(v.read(t, path)), &d.root))
	return d
}

// settings returns the fields of a JSON schema.
func (v *tree) settings(t *testing.T, path string) names {
	d, all := v.document(t, path), names{}
	d.dotted = true
	d.collect(d.root, "", all)
	return all
}

// calls returns the calls of the HTTP API with their parameters, statuses, headers and fields.
// Package test/external/schemas holds openapi.yaml to what a node accepts and sends.
func (v *tree) calls(t *testing.T) names {
	d, all := v.document(t, "httpapi/openapi.yaml"), names{}
	for path, item := range d.root["paths"].(object) {
		for method, call := range item.(object) {
			if call, ok := call.(object); ok {
				d.collect([]any{call, item.(object)["parameters"]}, "", all.add(strings.ToUpper(method)+" "+path))
			}
		}
	}
	return all
}

// collect adds the names in a part of the document. Those of fields get the prefix.
func (d document) collect(part any, prefix string, into names) {
	list, _ := part.([]any)
	for _, item := range list {
		d.collect(item, prefix, into)
	}
	keywords, _ := part.(object)
	for keyword, value := range keywords {
		switch keyword {
		case "$ref":
			d.follow(value.(string), prefix, into)
		case "properties", "responses", "headers":
			for name, below := range value.(object) {
				next := ""
				if d.dotted {
					next = prefix + name + "."
				}
				d.collect(below, next, into.add(prefix+name))
			}
		case "in":
			into.add("parameters").add(keywords["name"].(string))
		case "enum":
			for _, word := range value.([]any) {
				into.add(fmt.Sprint(word))
			}
		case "definitions", "example", "examples": // definitions count where they are used
		default:
			d.collect(value, prefix, into)
		}
	}
}

func (d document) follow(ref, prefix string, into names) {
	if slices.Contains(d.refs, ref) {
		return
	}
	var target any = d.root
	for _, key := range strings.Split(ref, "/")[1:] {
		target = target.(object)[key]
	}
	d.refs = append(slices.Clip(d.refs), ref)
	d.collect(target, prefix, into)
}

// jsonFields returns the fields of the structs that the HTTP API and the flag --json encode. Unlike a document, these
// lose a field when the code does.
//
// Most structs are internal, and may be renamed. So each has the name of the released struct that it succeeds.
func (v *tree) jsonFields(t *testing.T) names {
	structs := v.jsonStructs(t)
	if v == released {
		return structs
	}
	successors := names{}
	for name, fields := range released.jsonStructs(t) {
		successors[name] = structs[name]
		if successors[name] == nil {
			successors[name] = mostSimilar(fields, structs)
		}
	}
	return successors
}

func mostSimilar(fields names, structs names) names {
	best, fewest := names{}, len(fields)
	for _, name := range slices.Sorted(maps.Keys(structs)) {
		candidate, missing := structs[name], map[string][]string{}
		fields.lost(candidate, "", missing)
		if len(missing) < fewest {
			best, fewest = candidate, len(missing)
		}
	}
	return best
}

func (v *tree) jsonStructs(t *testing.T) names {
	all := names{}
	// Unlike ./internal/frontend/..., the pattern ./internal/frontend... is no error in a tree without that folder.
	for _, p := range load(t, packages.Config{Dir: v.dir}, ".", "./client", "./httpapi/...", "./internal/lib/web",
		"./internal/frontend...", "./server/internal/cli/...", "./server/internal/advise") {
		if len(p.Errors) > 0 {
			t.Fatal(p.Errors)
		}
		for _, name := range p.Types.Scope().Names() {
			declared, isType := p.Types.Scope().Lookup(name).(*types.TypeName)
			if !isType {
				continue
			}
			if fields := taggedFields(declared.Type()); len(fields) > 0 {
				all.add(p.Name + "." + name).addAll(fields)
			}
		}
	}
	// The client reads a decision without a struct, for speed.
	all.add("client.Decision.decode").addAll(matches(`case "(\w+)":`, v.read(t, "client/decision.go")))
	return all
}

// taggedFields returns the names in the json tags of a struct, and of the structs that it embeds.
func taggedFields(typ types.Type) (fields []string) {
	if pointer, ok := typ.(*types.Pointer); ok {
		typ = pointer.Elem()
	}
	s, ok := typ.Underlying().(*types.Struct)
	for i := 0; ok && i < s.NumFields(); i++ {
		name, _, _ := strings.Cut(reflect.StructTag(s.Tag(i)).Get("json"), ",")
		switch {
		case name == "" && s.Field(i).Embedded():
			fields = append(fields, taggedFields(s.Field(i).Type())...)
		case name != "" && name != "-":
			fields = append(fields, name)
		}
	}
	return fields
}
