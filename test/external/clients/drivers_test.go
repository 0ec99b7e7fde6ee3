//go:build unix

package clients

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/jatah-io/jatah/client"
)

// python must have the packages of .ci/requirements.txt.
const python = "python3"

// An op is a command for a driver, sent as one line of JSON.
type op struct {
	Op    string         `json:"op,omitempty"`
	Extra map[string]any `json:"extra,omitempty"` // further options, passed unchecked; "NaN" becomes that number

	// "new" replaces the client.
	Addrs   []string `json:"addrs,omitempty"`
	Token   string   `json:"token,omitempty"`
	CAFile  string   `json:"ca_file,omitempty"`
	Timeout int      `json:"timeout_ms,omitempty"`
	Bundle  string   `json:"bundle,omitempty"` // the file with another copy of the package

	// The calls of the client have their own names. "flood" starts takes until one fails, and leaves the rest running.
	// "take_and_refund" makes a take-all, and then refunds the whole of its first take, as a deferred call would.
	Limit    string        `json:"limit,omitempty"`
	Key      client.Key    `json:"key,omitempty"`
	Cost     int64         `json:"cost"`
	Plan     string        `json:"plan,omitempty"`
	Quota    *client.Quota `json:"quota,omitempty"`
	Deadline int           `json:"deadline_ms,omitempty"`
	Takes    []op          `json:"takes,omitempty"`
	Block    int           `json:"block_ms,omitempty"` // how long the event loop is blocked once the call has begun

	// "acquire" keeps its permit. "lost" asks about the newest one that is kept, and "release" ends it.
	// "job" acquires a permit, returns the number of jobs so far, and releases it.
	Wait bool  `json:"wait,omitempty"`
	Max  int64 `json:"max,omitempty"`
	For  int   `json:"for_ms,omitempty"` // the length of a "pause"

	// "together" runs calls concurrently.
	Calls  []op `json:"calls,omitempty"`
	After  int  `json:"after_ms,omitempty"`   // when this call begins
	GiveUp int  `json:"give_up_ms,omitempty"` // when its caller cancels it, where the language can

	// "fill_pool" occupies all threads of the event loop's pool, until the named pipe has a writer.
	Pipe string `json:"pipe,omitempty"`

	// "serve" starts an application. "served" counts the calls of all applications' handlers.
	// "errors" counts the errors that their middleware has reported, and returns the last.
	Framework string  `json:"framework,omitempty"`
	Layers    []layer `json:"layers,omitempty"`
	Socket    string  `json:"socket,omitempty"` // a unix socket to listen on
}

// A layer configures one middleware. Unless it says otherwise, the key is the header X-Key.
type layer struct {
	Limit     string `json:"limit"`
	ByAddress bool   `json:"by_address,omitempty"` // no key option; the framework trusts X-Forwarded-For
	Hashed    bool   `json:"hashed,omitempty"`     // the key is the digest of X-Key
	PlainKey  bool   `json:"plain_key,omitempty"`
	Fallback  string `json:"fallback,omitempty"` // "local" or "deny"
	// Values are options by name. Functions are too, but each is wrapped in a function of the request: "throw" throws,
	// a name that begins with "X-" reads that header, and anything else is returned.
	Values    map[string]any `json:"values,omitempty"`
	Functions map[string]any `json:"functions,omitempty"`
	Async     bool           `json:"async,omitempty"` // where the framework has async functions
}

type reply struct {
	Allowed            bool
	Remaining, Count   int64
	Error, Detail, URL string
	Key, RateLimit     string
	Replies            []reply
	Fields             map[string]any // the whole decision of "fields", which is a take
}

// A driver operates one client.
type driver struct {
	name       string
	frameworks []string
	call       func(op) (reply, error)
}

// startDrivers builds the packages, and installs each into an empty project.
func startDrivers(t *testing.T, caFile string) []*driver {
	dir := t.TempDir()
	mustRun(t, "bash", "testdata/install.sh", python, dir)
	// No client may use a proxy of the environment, so this one refuses connections.
	for _, name := range []string{"http_proxy", "https_proxy", "all_proxy", "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"} {
		t.Setenv(name, "http://127.0.0.1:1")
	}
	t.Setenv("no_proxy", "")
	t.Setenv("NO_PROXY", "")
	t.Setenv("NODE_USE_ENV_PROXY", "1")
	start := func(program string, args ...string) func(op) (reply, error) {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Dir, cmd.Stderr, cmd.Env = dir, os.Stderr, append(os.Environ(), "NODE_EXTRA_CA_CERTS="+caFile)
		in, err := cmd.StdinPipe()
		check(t, err)
		out, err := cmd.StdoutPipe()
		check(t, err)
		check(t, cmd.Start())
		t.Cleanup(func() { cmd.Wait() })
		replies := json.NewDecoder(out)
		return func(o op) (r reply, err error) {
			if err = json.NewEncoder(in).Encode(o); err == nil {
				err = replies.Decode(&r)
			}
			return r, err
		}
	}
	venv := filepath.Join(dir, "python/bin/python")
	return []*driver{
		{"go", []string{"net-http"}, (&goDriver{t: t}).call},
		{"python-sync", []string{"django"}, start(venv, "python/driver.py", "sync")},
		{"python-async", []string{"fastapi"}, start(venv, "python/driver.py", "async")},
		{"node", []string{"express", "fetch"}, start("node", "node/driver.mjs")},
	}
}

var app = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "ok") })

func serve(t *testing.T, h http.HandlerFunc) (url string) {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.URL
}
