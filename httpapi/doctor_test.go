package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/core/inspector"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestDoctor(t *testing.T) {
	a := newAPI(t, Config{}, perMinute("api", 1, 10))
	b := bodyAs[bodies.Diagnosis](t, a.want(200, "GET /v1/doctor", "", `"missing":[]`, `"findings":[`), 200)
	expect.Equal(t, "answered", b.Answered, []string{b.Node})
	for _, f := range b.Findings {
		expect.Equal(t, "level of "+f.Check, f.Level, "note")
	}
	a.want(400, "GET /v1/doctor?all=1", "")
	a.want(405, "POST /v1/doctor", "")
}

func TestFindingsOverHTTP(t *testing.T) {
	d := inspect.Diagnosis{Node: "n1", Answered: []string{"n1"}, Missing: []string{"n2"}, Findings: []inspect.Finding{
		{Check: "packets", Nodes: []string{"n1", "n2"}, Problem: "p", Advice: "a"}, {Check: "clock", Note: true}}}
	got, err := json.Marshal(doctorOf(&d))
	want := `{"node":"n1","answered":["n1"],"missing":["n2"],"findings":[{"check":"packets","level":"problem",` +
		`"nodes":["n1","n2"],"problem":"p","advice":"a"},` +
		`{"check":"clock","level":"note","nodes":[],"problem":"","advice":""}]}`
	if err != nil || string(got) != want {
		t.Errorf("%s\nwant %s (%v)", got, want, err)
	}
}

func TestConcurrentCallersShareARound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var v inspector.Shared[inspect.Diagnosis]
		var rounds atomic.Int32
		look := func(ctx context.Context) (inspect.Diagnosis, error) {
			rounds.Add(1)
			time.Sleep(time.Second)
			return inspect.Diagnosis{Node: "n1"}, ctx.Err()
		}
		first, leave := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() {
			if found, err := v.Do(first, inspector.IsRunning, doctorTimeout, look); !errors.Is(err, context.Canceled) {
				t.Errorf("%+v, %v for who has left", found, err)
			}
		})
		synctest.Wait()
		for range 40 {
			wg.Go(func() {
				found, err := v.Do(t.Context(), inspector.IsRunning, doctorTimeout, look)
				if err != nil || found.Node != "n1" {
					t.Errorf("got %+v, %v, want the diagnosis of n1", found, err)
				}
			})
		}
		synctest.Wait()
		leave()
		wg.Wait()
		_, err := v.Do(t.Context(), inspector.IsRunning, doctorTimeout, look)
		expect.Equal(t, "error of a later caller", err, nil)
		expect.Equal(t, "rounds", rounds.Load(), 2)
	})
}
