// Package recording passes data from the tests of the main module to test/external/schemas, which validates it.
// That keeps the validators out of our go.mod, where they would force their versions on every user.
package recording

import (
	"bytes"
	"encoding/gob"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"testing"
)

// Variable is the environment variable with the absolute path of the directory for recordings.
const Variable = "JATAH_TEST_RECORDINGS"

// An Exchange is a request to the HTTP API and its response.
type Exchange struct {
	Test           string
	Operation      string // as openapi.yaml spells it, such as "GET /v1/limits/{name}"
	PathParams     map[string]string
	Method, Target string
	Request        Message
	Status         int
	Response       Message
	Accepted       bool // whether the node found the request valid
}

// A Message is the content of a request or a response.
type Message struct {
	Header http.Header
	Body   []byte
}

// A Document is JSON that a schema must accept, or must reject.
type Document struct {
	Schema string // relative to the root of the repository
	Source string // for the message of a failure
	JSON   []byte
	Valid  bool
}

// Append records a value if [Variable] is set. Parallel tests and fuzzing processes can share a recording, because each
// value is appended in one write.
func Append[T Exchange | Document](t testing.TB, value T) {
	t.Helper()
	if os.Getenv(Variable) == "" {
		return
	}
	var encoded bytes.Buffer
	if err := gob.NewEncoder(&encoded).Encode(value); err != nil { // unlike JSON, gob preserves invalid UTF-8
		t.Fatal(err)
	}
	file, err := os.OpenFile(pathOf[T](), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if _, err := file.Write(encoded.Bytes()); err != nil {
		t.Fatal(err)
	}
}

// Read returns the recorded values of a type. It fails the test if there are none, since any check would then pass.
func Read[T Exchange | Document](t testing.TB) (values []T) {
	t.Helper()
	data, err := os.ReadFile(pathOf[T]())
	if err != nil || len(data) == 0 {
		t.Fatalf("nothing was recorded: %v", err)
	}
	for rest := bytes.NewReader(data); rest.Len() > 0; {
		var value T
		if err := gob.NewDecoder(rest).Decode(&value); err != nil {
			t.Fatal(err)
		}
		values = append(values, value)
	}
	return values
}

func pathOf[T any]() string { return filepath.Join(os.Getenv(Variable), reflect.TypeFor[T]().Name()) }
