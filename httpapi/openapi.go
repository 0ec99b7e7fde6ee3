package httpapi

import (
	_ "embed" // for openapi.yaml
	"net/http"
)

// openAPI describes all calls. The tests check their requests and responses against it.
//
//go:embed openapi.yaml
var openAPI []byte

func serveOpenAPI(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/yaml")
	w.Write(openAPI)
}
