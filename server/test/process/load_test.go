package process

import (
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// answers counts how requests ended. Safe for concurrent use.
type answers struct{ allowed, denied, unavailable, failed atomic.Int64 }

func (a *answers) add(d decision, err error) {
	switch {
	case errors.Is(err, errUnavailable):
		a.unavailable.Add(1)
	case err != nil:
		a.failed.Add(1)
	case d.OK:
		a.allowed.Add(1)
	default:
		a.denied.Add(1)
	}
}

func (a *answers) String() string {
	return fmt.Sprintf("%d allowed, %d denied, %d times 503, %d without an answer",
		a.allowed.Load(), a.denied.Load(), a.unavailable.Load(), a.failed.Load())
}

func (a *answers) wantAllAllowed(t *testing.T, who string) {
	t.Helper()
	t.Logf("%s: %v", who, a)
	if a.allowed.Load() == 0 || a.denied.Load()+a.unavailable.Load()+a.failed.Load() > 0 {
		t.Errorf("%s: not all were allowed", who)
	}
}

// keepRequesting asks each server 50 times a second, until stop is called. key names the key of the nth request.
func keepRequesting(t *testing.T, servers []*server, limit string, key func(n int64) string) (a *answers, stop func()) {
	a = new(answers)
	web := &http.Client{Transport: &http.Transport{IdleConnTimeout: spareTime}}
	var ended atomic.Bool
	var sent atomic.Int64
	var workers sync.WaitGroup
	for _, s := range servers {
		workers.Go(func() {
			for pace := time.Tick(20 * time.Millisecond); !ended.Load(); <-pace {
				a.add(s.request(web, limit, key(sent.Add(1))))
			}
		})
	}
	stop = func() {
		ended.Store(true)
		workers.Wait()
		web.CloseIdleConnections()
	}
	t.Cleanup(stop)
	return a, stop
}

func newUser(n int64) string { return fmt.Sprint("new-", n) }
