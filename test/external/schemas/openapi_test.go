package schemas

import (
	"bytes"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"

	"github.com/jatah-io/jatah/internal/testkit/recording"
)

func loadSpec(t *testing.T) *openapi3.T {
	t.Helper()
	spec, err := openapi3.NewLoader().LoadFromFile(repository + "httpapi/openapi.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return spec
}

func TestTheSpecIsValid(t *testing.T) {
	if err := loadSpec(t).Validate(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestTheSpecAllowsAllExchanges(t *testing.T) {
	record(t, "./httpapi")
	spec := loadSpec(t)
	// Clients must accept new fields, but the node must describe all that it sends.
	for _, schema := range spec.Components.Schemas {
		if len(schema.Value.Properties) > 0 {
			schema.Value.WithoutAdditionalProperties()
		}
	}
	exchanges := recording.Read[recording.Exchange](t)
	for _, e := range exchanges {
		checkExchange(t, spec, e)
	}
	t.Logf("checked %d exchanges", len(exchanges))
}

// checkExchange checks a response. It checks the request too, if the node has accepted it.
func checkExchange(t *testing.T, spec *openapi3.T, e recording.Exchange) {
	in := describedRequest(t, spec, e)
	err := openapi3filter.ValidateResponse(t.Context(), &openapi3filter.ResponseValidationInput{
		RequestValidationInput: in,
		Status:                 e.Status,
		Header:                 e.Response.Header,
		Body:                   io.NopCloser(bytes.NewReader(e.Response.Body)),
		Options: &openapi3filter.Options{
			IncludeResponseStatus: true,
			ExcludeResponseBody:   e.Status == http.StatusNoContent || e.Status == http.StatusResetContent,
		},
	})
	if err != nil {
		t.Errorf("%s: openapi.yaml does not allow the response to %s %.200s: %.1000v", e.Test, e.Method, e.Target, err)
	}
	if !e.Accepted {
		return
	}
	if err := openapi3filter.ValidateRequest(t.Context(), in); err != nil {
		t.Errorf("%s: openapi.yaml does not allow %s %.200s %.200s: %.1000v",
			e.Test, e.Method, e.Target, e.Request.Body, err)
	}
}

// describedRequest pairs a recorded request with its operation.
func describedRequest(t *testing.T, spec *openapi3.T, e recording.Exchange) *openapi3filter.RequestValidationInput {
	method, path, _ := strings.Cut(e.Operation, " ")
	item := spec.Paths.Value(path)
	if item == nil || item.GetOperation(method) == nil {
		t.Fatalf("%s: openapi.yaml does not describe %s", e.Test, e.Operation)
	}
	r := httptest.NewRequest(e.Method, e.Target, bytes.NewReader(e.Request.Body))
	maps.Copy(r.Header, e.Request.Header)
	r.Header.Set("Content-Type", "application/json") // the node accepts more spellings than the description needs
	return &openapi3filter.RequestValidationInput{
		Request:    r,
		PathParams: e.PathParams,
		Route:      &routers.Route{Spec: spec, PathItem: item, Operation: item.GetOperation(method)},
		Options: &openapi3filter.Options{
			AuthenticationFunc:  openapi3filter.NoopAuthenticationFunc,
			SkipSettingDefaults: true,
		},
	}
}
