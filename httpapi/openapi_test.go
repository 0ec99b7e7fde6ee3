package httpapi

import (
	"bytes"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/web/problems"
)

// strictSpec is openapi.yaml with closed objects. Clients must accept new fields, but the node must describe all.
var strictSpec = sync.OnceValue(func() *openapi3.T {
	spec, err := openapi3.NewLoader().LoadFromData(openAPI)
	if err != nil {
		panic(err)
	}
	for _, schema := range spec.Components.Schemas {
		if len(schema.Value.Properties) > 0 {
			schema.Value.WithoutAdditionalProperties()
		}
	}
	return spec
})

// specPath spells a pattern of http.ServeMux as OpenAPI does.
var specPath = strings.NewReplacer("...", "", "{$}", "").Replace

// checkAgainstSpec checks a response against openapi.yaml. It checks the request too, if the node has accepted it.
// api.call sends every exchange through it.
func checkAgainstSpec(t testing.TB, r *http.Request, body string, w *httptest.ResponseRecorder) {
	t.Helper()
	in := describedRequest(r, body)
	if in == nil {
		return
	}
	err := openapi3filter.ValidateResponse(t.Context(), &openapi3filter.ResponseValidationInput{
		RequestValidationInput: in,
		Status:                 w.Code,
		Header:                 w.Header(),
		Body:                   io.NopCloser(bytes.NewReader(w.Body.Bytes())),
		Options: &openapi3filter.Options{
			IncludeResponseStatus: true,
			ExcludeResponseBody:   w.Code == http.StatusNoContent || w.Code == http.StatusResetContent,
		},
	})
	if err != nil {
		t.Errorf("openapi.yaml does not allow the response to %s %.200s: %.1000v", r.Method, r.URL, err)
	}
	if bytes.Contains(w.Body.Bytes(), []byte(problems.Type)) {
		return
	}
	if err := openapi3filter.ValidateRequest(t.Context(), in); err != nil {
		t.Errorf("openapi.yaml does not allow %s %.200s %.200s: %.1000v", r.Method, r.URL, body, err)
	}
}

// describedRequest pairs a served request with its operation. It returns nil for an unknown path or method.
func describedRequest(served *http.Request, body string) *openapi3filter.RequestValidationInput {
	method, pattern, routed := strings.Cut(served.Pattern, " ")
	params := map[string]string{}
	for _, name := range []string{"name", "profile", "file", "data"} {
		params[name] = served.PathValue(name)
	}
	switch {
	case served.URL.Path == forwardAuthPath:
		method, pattern = "GET", forwardAuthPath
	case forwardAuthPrefix(served) != "": // the rest of the path and the query may be the client's
		method, pattern = "GET", extAuthzPath+"/{path}"
		params["path"] = served.URL.Path
	case !routed:
		return nil
	}
	r := served.Clone(served.Context())
	r.Body = io.NopCloser(strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json") // the node accepts more spellings than the description needs
	item := strictSpec().Paths.Value(specPath(pattern))
	return &openapi3filter.RequestValidationInput{
		Request:    r,
		PathParams: params,
		Route:      &routers.Route{Spec: strictSpec(), PathItem: item, Operation: item.GetOperation(method)},
		Options: &openapi3filter.Options{
			AuthenticationFunc:  openapi3filter.NoopAuthenticationFunc,
			SkipSettingDefaults: true,
		},
	}
}

func TestTheNodeServesAValidSpecWithoutAToken(t *testing.T) {
	a := newAPI(t, Config{Access: Access{Tokens: tokensFor(t)}})
	w := a.call("GET", "/openapi.yaml", "")
	spec, err := openapi3.NewLoader().LoadFromData(w.Body.Bytes())
	if err != nil {
		t.Fatalf("loading a response with status %d: %v", w.Code, err)
	}
	if err := spec.Validate(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestTheSpecListsExactlyTheCallsAndTheirRoles(t *testing.T) {
	a := newAPI(t, Config{Metrics: http.NotFoundHandler(), Dashboard: http.NotFoundHandler()})
	want := map[string]string{
		"GET " + forwardAuthPath:              "take",
		"GET " + forwardAuthPath + "/{rules}": "take",
		"GET " + extAuthzPath + "/{path}":     "take",
	}
	for _, r := range a.h.routes() {
		want[r.method+" "+specPath(r.path)] = r.needs.String()
	}
	listed := map[string]string{}
	for path, item := range strictSpec().Paths.Map() {
		for method, operation := range item.Operations() {
			role, _ := operation.Extensions["x-role"].(string)
			listed[method+" "+path] = role
		}
	}
	expect.Equal(t, "roles in openapi.yaml", listed, want)
}

func TestTheSpecHasExactlyTheFieldsThatTheNodeReads(t *testing.T) {
	for name, shape := range map[string]*shape{
		"Take": bookingShape, "Refund": refundShape, "Acquire": acquireShape, "Release": releaseShape,
		"Reserve": reserveShape, "ReserveAll": reserveAllShape, "Commit": commitShape, "Cancel": cancelShape,
		"Batch": batchShape,
	} {
		var want []string
		for i, field := range fieldNames {
			if shape.fields&(1<<i) != 0 {
				want = append(want, field)
			}
		}
		slices.Sort(want)
		listed := slices.Sorted(maps.Keys(strictSpec().Components.Schemas[name].Value.Properties))
		expect.Equal(t, "fields of "+name, listed, want)
	}
}
