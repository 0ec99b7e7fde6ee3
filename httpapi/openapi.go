package httpapi

import (
	_ "embed" // for openapi.yaml
	"net/http"
)

// openAPI describes all calls. Package test/external/schemas checks the requests and responses of our tests against it.
//
//go:embed openapi.yaml
var openAPI []byte

func serveOpenAPI(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/yaml")
	w.Write(openAPI)
}
