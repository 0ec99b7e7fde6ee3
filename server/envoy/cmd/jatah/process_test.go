package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/jatah-io/jatah/internal/proc"
	"github.com/jatah-io/jatah/internal/testkit/assertions"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

const patience = 30 * time.Second

func TestMain(m *testing.M) {
	assertions.Enable()
	testscript.Main(m, map[string]func(){"jatah": main})
}

// server is a process of serve.
type server struct {
	*proc.Process
	t          *testing.T
	http, bind string
}

func launch(t *testing.T, args ...string) *server {
	t.Helper()
	args = append([]string{"serve", "--log-format", "json"}, args...)
	return &server{Process: proctest.Start(t, proc.Spec{Program: "jatah", Args: args, Env: []string{}}), t: t}
}

func startServer(t *testing.T, args ...string) *server {
	t.Helper()
	s := launch(t, append([]string{"--http", "127.0.0.1:0"}, args...)...)
	s.http, _ = s.waitLog("answering HTTP")["http"].(string)
	s.bind, _ = s.waitLog("joined")["cluster"].(string)
	for _, address := range []string{s.http, s.bind} {
		if address == "" || strings.HasSuffix(address, ":0") {
			t.Fatalf("the log has the addresses %q and %q, want real ports", s.http, s.bind)
		}
	}
	return s
}

func (s *server) findLog(message string) map[string]any {
	for line := range strings.Lines(s.Log()) {
		var entry map[string]any
		if strings.Contains(line, `"msg":"`+message) && json.Unmarshal([]byte(line), &entry) == nil {
			return entry
		}
	}
	return nil
}

func (s *server) waitLog(message string) map[string]any {
	s.t.Helper()
	wait(s.t, fmt.Sprintf("%q in the log", message), func() bool {
		select {
		case <-s.Ended():
			if s.findLog(message) == nil {
				s.t.Fatalf("the process ended before it said %q:\n%s", message, s.Log())
			}
		default:
		}
		return s.findLog(message) != nil
	})
	return s.findLog(message)
}

func (s *server) signal(sig os.Signal) {
	s.t.Helper()
	if err := s.Signal(sig); err != nil {
		s.t.Fatal(err)
	}
}

func (s *server) exitCode() int {
	s.t.Helper()
	select {
	case <-s.Ended():
	case <-time.After(patience):
		s.t.Fatalf("the process does not end:\n%s", s.Log())
	}
	return s.ExitCode()
}

func (s *server) status(path string) int {
	resp, err := http.Get("http://" + s.http + path)
	if err != nil {
		return 0
	}
	io.Copy(io.Discard, resp.Body)
	resp.Body.Close()
	return resp.StatusCode
}

func wait(t *testing.T, what string, condition func() bool) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.After(patience); !condition(); {
		select {
		case <-tick.C:
		case <-end:
			t.Fatalf("waited %v for %s", patience, what)
		}
	}
}

func writeFile(t *testing.T, dir, name, content string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := errors.Join(os.WriteFile(path+".new", []byte(content), 0o600), os.Rename(path+".new", path)); err != nil {
		t.Fatal(err)
	}
	return path
}
