package middleware

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// through serves one request with a wrapped writer. It returns the response and the writer's record.
func through(t *testing.T, defaultStatus int, h http.HandlerFunc) (res *http.Response, body string, noted writer) {
	t.Helper()
	done := make(chan struct{})
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer close(done)
		noted = writer{ResponseWriter: w, defaultStatus: defaultStatus}
		h(&noted, r)
	}))
	defer srv.Close()
	res, err := srv.Client().Get(srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	<-done
	return res, string(text), noted
}

func TestTheResponseIsRecorded(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, bytes.Repeat([]byte("x"), 100_000), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name   string
		h      http.HandlerFunc
		status int // noted; 0: none
		bytes  int64
	}{
		{"nothing", func(http.ResponseWriter, *http.Request) {}, 0, 0},
		{"a status", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(404) }, 404, 0},
		{"bytes", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("hello")) }, 200, 5},
		{"a string", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "hello") }, 200, 5},
		{"early hints before the status", func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(103)
			w.WriteHeader(100)
			w.WriteHeader(201)
		}, 201, 0},
		{"the first of two", func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(500)
			_, _ = w.Write([]byte("12345678"))
		}, 500, 8},
		{"a file", func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, file) }, 200, 100_000},
		{"a flush", func(w http.ResponseWriter, _ *http.Request) { w.(http.Flusher).Flush() }, 200, 0},
		{"a flush by the controller", func(w http.ResponseWriter, _ *http.Request) {
			if err := http.NewResponseController(w).Flush(); err != nil {
				t.Error(err)
			}
		}, 200, 0},
	} {
		res, body, noted := through(t, 0, c.h)
		expect.Equal(t, c.name+": recorded status", noted.status, c.status)
		expect.Equal(t, c.name+": recorded bytes", noted.bytes, c.bytes)
		expect.Equal(t, c.name+": bytes sent", int64(len(body)), c.bytes)
		if c.status != 0 && res.StatusCode != c.status {
			t.Errorf("%s: the client saw %d", c.name, res.StatusCode)
		}
	}
}

func TestAStatusThatIsNotNamed(t *testing.T) {
	for name, h := range map[string]http.HandlerFunc{
		"write":  func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "x") },
		"string": func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "x") },
		"copy":   func(w http.ResponseWriter, _ *http.Request) { _, _ = io.Copy(w, strings.NewReader("x")) },
		"flush":  func(w http.ResponseWriter, _ *http.Request) { w.(http.Flusher).Flush() },
	} {
		if res, _, noted := through(t, 429, h); res.StatusCode != 429 || noted.status != 429 {
			t.Errorf("%s: %d, noted %d, want 429", name, res.StatusCode, noted.status)
		}
	}
}

func TestAConnectionCanBeTakenOver(t *testing.T) {
	for name, hijack := range map[string]func(http.ResponseWriter) (net.Conn, *bufio.ReadWriter, error){
		"by assertion": func(w http.ResponseWriter) (net.Conn, *bufio.ReadWriter, error) {
			return w.(http.Hijacker).Hijack()
		},
		"by controller": func(w http.ResponseWriter) (net.Conn, *bufio.ReadWriter, error) {
			return http.NewResponseController(w).Hijack()
		},
	} {
		_, body, noted := through(t, 0, func(w http.ResponseWriter, _ *http.Request) {
			conn, _, err := hijack(w)
			if err != nil {
				t.Error(err)
				return
			}
			defer conn.Close()
			fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nraw")
		})
		if body != "raw" || noted.status != http.StatusSwitchingProtocols {
			t.Errorf("%s: %q, noted %d, want 101", name, body, noted.status)
		}
	}
}

// copied is a writer whose ReadFrom is called.
type copied struct {
	http.ResponseWriter
	calls int
}

func (c *copied) ReadFrom(r io.Reader) (int64, error) { c.calls++; return io.Copy(io.Discard, r) }

func TestReadFromReachesTheWriterBelow(t *testing.T) {
	below := &copied{ResponseWriter: httptest.NewRecorder()}
	noted := &writer{ResponseWriter: below}
	if n, err := io.Copy(noted, io.LimitReader(strings.NewReader("hello, world"), 5)); n != 5 || err != nil {
		t.Errorf("Copy = %d, %v, want 5", n, err)
	}
	expect.Equal(t, "calls of ReadFrom", below.calls, 1)
	expect.Equal(t, "recorded bytes", noted.bytes, 5)
}

func TestHTTP2CanBeFlushedAndNotHijacked(t *testing.T) {
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(below http.ResponseWriter, _ *http.Request) {
		w := &writer{ResponseWriter: below}
		if _, _, err := w.Hijack(); !errors.Is(err, http.ErrNotSupported) || w.status != 0 {
			t.Errorf("hijacking an HTTP/2 stream: %v, status %d", err, w.status)
		}
		w.Flush()
		fmt.Fprint(w, "hello")
	}))
	srv.EnableHTTP2 = true
	srv.StartTLS()
	defer srv.Close()
	res, err := srv.Client().Get(srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	expect.Equal(t, "protocol", res.Proto, "HTTP/2.0")
	if body, err := io.ReadAll(res.Body); err != nil || string(body) != "hello" {
		t.Errorf("body = %q, %v, want hello", body, err)
	}
}
