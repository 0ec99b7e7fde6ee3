package examples

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
)

const day = 24 * time.Hour

// exports is the limit under test. Put your own here.
var exports = jatah.Limit{
	Name: "exports", Algorithm: jatah.FixedWindow, Calendar: "month", Rate: jatah.Per(100, 30*day),
}

// export is the handler under test. Put your own here.
func export(limiter *jatah.Limiter) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if d := limiter.Take(context.WithoutCancel(r.Context()), r.Header.Get("User"), 1); !d.OK {
			http.Error(w, d.String(), http.StatusTooManyRequests)
		}
	})
}

func TestTheQuotaComesBackEachMonth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // The clock starts on 1 January 2000, at midnight UTC.
		node, err := jatah.Start(t.Context(), jatah.Config{StateDir: "none"})
		if err != nil {
			t.Fatal(err)
		}
		defer node.Close()
		limiter, err := node.Define(exports)
		if err != nil {
			t.Fatal(err)
		}
		handler := export(limiter)

		served := 0
		for range 31 * 24 { // Ada asks once an hour, all January.
			if get(handler, "ada") == http.StatusOK {
				served++
			}
			time.Sleep(time.Hour)
		}
		if served != 100 {
			t.Errorf("ada got %d exports in January, want 100", served)
		}
		if status := get(handler, "ada"); status != http.StatusOK {
			t.Errorf("ada got status %d on 1 February, want 200", status)
		}
	})
}

// get calls a handler without a network, and returns the status.
func get(handler http.Handler, user string) int {
	request := httptest.NewRequest(http.MethodGet, "/export", nil)
	request.Header.Set("User", user)
	answer := httptest.NewRecorder()
	handler.ServeHTTP(answer, request)
	return answer.Code
}
