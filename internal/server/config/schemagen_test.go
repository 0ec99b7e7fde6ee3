package config

import (
	"bytes"
	"encoding/json"
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/decode"
)

// This file makes the JSON schemas from the structs. It is a test file, so that the program does not link it.

var update = flag.Bool("update", false, "rewrite the JSON schemas")

const (
	repository      = "../../.."
	schemaFile      = repository + "/jatah.schema.json"
	chartSchemaFile = repository + "/deploy/helm/jatah/values.schema.json"
	// chartSchemaSource is written by hand. It refers to #/definitions/jatah, which the generator adds.
	chartSchemaSource = repository + "/deploy/helm/jatah/values.schema.in.json"
)

type object = map[string]any

func TestSchemasAreUpToDate(t *testing.T) {
	schema := generator{comments: readComments(t)}.schemaOf(fileFields)

	var chart object
	if err := json.Unmarshal(mustRead(t, chartSchemaSource), &chart); err != nil {
		t.Fatal(err)
	}
	chart["$comment"] = "Made by go generate ./internal/server/config from values.schema.in.json. Do not edit."
	chart["definitions"].(object)["jatah"] = schema
	compareOrUpdate(t, chartSchemaFile, chart)

	schema["$comment"] = "Made by go generate ./internal/server/config. Do not edit."
	schema["$schema"] = "http://json-schema.org/draft-07/schema#"
	schema["title"] = "The configuration of a Jatah node"
	compareOrUpdate(t, schemaFile, schema)
}

func compareOrUpdate(t *testing.T, path string, schema object) {
	var want bytes.Buffer
	encoder := json.NewEncoder(&want)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	if err := encoder.Encode(schema); err != nil {
		t.Fatal(err)
	}
	if *update {
		if err := os.WriteFile(path, want.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(mustRead(t, path), want.Bytes()) {
		t.Errorf("%s is stale: run go generate ./internal/server/config", path)
	}
}

func mustRead(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// readComments returns the comments of struct fields, by names such as "config.Edge.Rules".
func readComments(t *testing.T) map[string]string {
	comments := map[string]string{}
	for _, dir := range []string{"internal/server/config", ".", "middleware"} {
		paths, _ := filepath.Glob(filepath.Join(repository, dir, "*.go")) // the pattern is valid
		for _, path := range paths {
			file, err := parser.ParseFile(token.NewFileSet(), path, mustRead(t, path), parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			for node := range ast.Preorder(file) {
				if spec, ok := node.(*ast.TypeSpec); ok {
					addComments(comments, file.Name.Name, spec)
				}
			}
		}
	}
	return comments
}

func addComments(comments map[string]string, pkg string, spec *ast.TypeSpec) {
	structType, ok := spec.Type.(*ast.StructType)
	if !ok {
		return
	}
	for _, field := range structType.Fields.List {
		text := strings.Join(strings.Fields(field.Doc.Text()), " ")
		owner := pkg + "." + spec.Name.Name
		if mirror, ok := mirrors[owner]; ok {
			owner, text = mirror, inFileTerms(text)
		}
		for _, name := range field.Names {
			comments[owner+"."+name.Name] = text
		}
	}
}

// mirrors names the types into which the structs of the root package are read.
var mirrors = map[string]string{
	"jatah.Limit": "limitspec.Spec", "jatah.Plan": "spec.Plan", "jatah.Override": "spec.Override",
}

var (
	goName = regexp.MustCompile(`(^| )(Fallback)?(([A-Z][a-z]+){2,}|TTL|Auto|Hybrid|Strict|Share)\b`)
	hump   = regexp.MustCompile(`([a-z])([A-Z])`)
)

// inFileTerms spells the Go names in a comment as a file does, such as max_wait for MaxWait.
func inFileTerms(comment string) string {
	return goName.ReplaceAllStringFunc(comment, func(name string) string {
		return strings.ToLower(hump.ReplaceAllString(strings.Replace(name, "Fallback", "", 1), "${1}_$2"))
	})
}

// The patterns are looser than the parsers. An editor must never mark what a node accepts.
const (
	exponentPattern = `^[0-9]+(\.[0-9]+)?[eE]\+?[0-9]+$`
	durationPattern = `^\s*(0\s*$|[0-9.].*[^0-9.])`
	ratePattern     = `^.+/.+$`
	memoryPattern   = `^[0-9.]+(e\+?[0-9]+)? ?([kKMGT]i?)?B?$`
)

var patterns = map[reflect.Type]string{
	reflect.TypeFor[jatah.Rate](): ratePattern,
	reflect.TypeFor[memory]():     memoryPattern,
	reflect.TypeFor[grace]():      durationPattern + "|^never$",
}

type generator struct{ comments map[string]string }

func (g generator) schemaOf(f *decode.Field) object {
	switch f.Kind {
	case decode.Struct:
		return g.structSchema(f)
	case decode.Map:
		return container(f, "object", "minProperties", object{"additionalProperties": g.schemaOf(f.Elem)})
	case decode.List:
		list := container(f, "array", "minItems", object{"items": g.schemaOf(f.Elem)})
		if f.Single {
			return object{"anyOf": []object{g.schemaOf(f.Elem), list}}
		}
		return list
	case decode.Integer:
		// The pattern applies only to texts. Some YAML parsers take 1e6 for a text.
		return withBounds(f, object{"type": []string{"integer", "string"}, "pattern": exponentPattern, "minimum": 0})
	case decode.Number:
		return withBounds(f, object{"type": "number"})
	case decode.Boolean:
		return object{"type": "boolean"}
	case decode.Duration:
		return object{"type": "string", "pattern": durationPattern}
	}
	return textSchema(f)
}

func (g generator) structSchema(f *decode.Field) object {
	properties := object{}
	var required []string
	for _, name := range f.Names() {
		field := f.Field(name)
		property := g.schemaOf(field)
		property["description"] = g.comments[field.Owner.String()+"."+field.Go.Name]
		properties[name] = property
		if field.Required {
			required = append(required, name)
		}
	}
	schema := object{"type": []string{"object", "null"}, "properties": properties, "additionalProperties": false}
	if required != nil {
		schema["required"] = required
		schema["type"] = "object"
	}
	if short := f.ShortField(); short != nil {
		return object{"anyOf": []object{g.schemaOf(short), schema}}
	}
	return schema
}

// container completes the schema of a list or map. minSize is the keyword for its least size.
func container(f *decode.Field, typ, minSize string, schema object) object {
	schema["type"] = []string{typ, "null"}
	if f.NonEmpty {
		schema["type"] = typ
		schema[minSize] = 1
	}
	return schema
}

func withBounds(f *decode.Field, schema object) object {
	for keyword, bound := range map[string]string{"minimum": f.Min, "maximum": f.Max} {
		if bound != "" {
			schema[keyword] = json.Number(bound)
		}
	}
	return schema
}

func textSchema(f *decode.Field) object {
	if f.Format == "algorithm" {
		return object{"enum": bucket.Algorithms()}
	}
	if f.Enum != nil {
		return object{"enum": f.Enum}
	}
	schema := object{"type": "string"}
	if pattern, ok := patterns[f.Go.Type]; ok {
		schema["pattern"] = pattern
	}
	if f.NonEmpty {
		schema["minLength"] = 1
	}
	return schema
}
