//go:build unix

package clients

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah/client"
)

// python is Debian's interpreter, which sees Debian's packages.
const python = "/usr/bin/python3"

// An op is a command for a driver, sent as one line of JSON.
type op struct {
	Op        string     `json:"op,omitempty"`
	Addrs     []string   `json:"addrs,omitempty"`
	Token     string     `json:"token,omitempty"`
	CAFile    string     `json:"ca_file,omitempty"`
	Timeout   int        `json:"timeout_ms,omitempty"`
	Limit     string     `json:"limit,omitempty"`
	Key       client.Key `json:"key,omitempty"`
	Cost      int64      `json:"cost"`
	Plan      string     `json:"plan,omitempty"`
	Deadline  int        `json:"deadline_ms,omitempty"`
	Takes     []op       `json:"takes,omitempty"`
	Commit    int64      `json:"commit,omitempty"` // without it, an exception ends the scope of a reservation
	Framework string     `json:"framework,omitempty"`
	FailOpen  bool       `json:"fail_open,omitempty"`
}

type reply struct {
	Allowed            bool
	Remaining, Count   int64
	Error, Detail, URL string
}

// A driver operates one client. The applications that it serves take their key from the header X-Key.
type driver struct {
	name       string
	frameworks []string
	call       func(op) (reply, error)
}

// startDrivers builds the packages, and installs each into an empty project.
func startDrivers(t *testing.T, caFile string) []*driver {
	dir := t.TempDir()
	install := exec.Command("bash", "testdata/install.sh", python, dir)
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("installing the packages: %v\n%s", err, out)
	}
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

type goDriver struct {
	t      *testing.T
	c      *client.Client
	errors atomic.Int64
}

func (g *goDriver) call(o op) (r reply, err error) {
	ctx := g.t.Context()
	if o.Deadline > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(o.Deadline)*time.Millisecond)
		defer cancel()
	}
	l := g.c.Limiter(o.Limit).Plan(o.Plan)
	var d client.Decision
	switch o.Op {
	case "new":
		g.c, err = client.New(client.Config{
			Addrs: o.Addrs, Token: o.Token, CAFile: o.CAFile, Timeout: time.Duration(o.Timeout) * time.Millisecond,
		})
	case "serve":
		r.URL = serve(g.t, l.Middleware(client.MiddlewareConfig{
			Key:      func(r *http.Request) client.Key { return client.Key{r.Header.Get("X-Key")} },
			FailOpen: o.FailOpen,
			OnError:  func(*http.Request, error) { g.errors.Add(1) },
		})(app).ServeHTTP)
	case "errors":
		r.Count = g.errors.Load()
	case "take":
		d = l.Take(ctx, o.Key, o.Cost)
	case "wait":
		d = l.Wait(ctx, o.Key, o.Cost)
	case "refund":
		d = l.Refund(ctx, o.Key, o.Cost)
	case "charge":
		d = l.Charge(ctx, o.Key, o.Cost)
	case "peek":
		s, err := l.Peek(ctx, o.Key)
		d = client.Decision{Remaining: s.Remaining, Err: err}
	case "take_all":
		var takes []client.Request
		for _, take := range o.Takes {
			takes = append(takes, client.Request{Limiter: g.c.Limiter(take.Limit), Key: take.Key, Cost: take.Cost})
		}
		all := g.c.TakeAll(ctx, takes)
		d = client.Decision{OK: all.OK, Err: all.Err}
	case "reserve":
		var held client.Reservation
		held, d = l.Reserve(ctx, o.Key, o.Cost, 0)
		defer held.Cancel(ctx)
		if d.OK && o.Commit > 0 {
			d.Err = held.Commit(ctx, o.Commit).Err
		}
	}
	r.Allowed, r.Remaining = d.OK, d.Remaining
	if d.Err != nil {
		r.Error, r.Detail = kindOf(d.Err), d.Err.Error()
	}
	return r, err
}

func kindOf(err error) string {
	switch p, responded := errors.AsType[*client.Problem](err); {
	case errors.Is(err, client.ErrUncertain):
		return "uncertain"
	case errors.Is(err, client.ErrImpossible), responded && p.Status/100 == 4:
		return "invalid"
	case errors.Is(err, client.ErrDeadline):
		return "deadline"
	}
	return "unavailable"
}
