package schemas

import (
	"bytes"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/jatah-io/jatah/internal/testkit/recording"
)

func TestTheSchemasAcceptOnlyValidConfigurations(t *testing.T) {
	record(t, "./server/internal/config")
	compiler := jsonschema.NewCompiler()
	documents := recording.Read[recording.Document](t)
	for _, d := range documents {
		schema, err := compiler.Compile(repository + d.Schema)
		if err != nil {
			t.Fatal(err)
		}
		value, err := jsonschema.UnmarshalJSON(bytes.NewReader(d.JSON))
		if err != nil {
			t.Fatal(err)
		}
		switch err := schema.Validate(value); {
		case d.Valid && err != nil:
			t.Errorf("%s rejects %s: %v", d.Schema, d.Source, err)
		case !d.Valid && err == nil:
			t.Errorf("%s accepts %s", d.Schema, d.Source)
		}
	}
	t.Logf("checked %d documents", len(documents))
}
