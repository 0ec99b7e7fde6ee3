package jatah_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/jatah-io/jatah"
)

// countingWriter counts the bytes of a response.
type countingWriter struct {
	http.ResponseWriter
	bytes int64
}

func (w *countingWriter) Write(p []byte) (int, error) {
	n, err := w.ResponseWriter.Write(p)
	w.bytes += int64(n)
	return n, err
}

// limitTraffic charges each user for one call and for the bytes of the response, both or neither.
func limitTraffic(node *jatah.Node, calls, bytes *jatah.Limiter, next http.Handler) http.Handler {
	const estimate = 100 // bytes
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user := r.Header.Get("User") // a real program takes the user from its authentication
		result := node.TakeAll(r.Context(), []jatah.Request{
			{Limiter: calls, Key: user, Cost: 1},
			{Limiter: bytes, Key: user, Cost: estimate},
		})
		if result.Err != nil {
			http.Error(w, "the limits cannot be checked", http.StatusServiceUnavailable)
			return
		}
		if !result.OK {
			http.Error(w, fmt.Sprint("over the limit: ", result.Violated), http.StatusTooManyRequests)
			return
		}
		receipt := result.Receipt(1)
		takenAt := time.Now()

		counted := &countingWriter{ResponseWriter: w}
		next.ServeHTTP(counted, r)

		// The take is settled even if the client has gone.
		bytes.Settle(context.WithoutCancel(r.Context()), receipt, counted.bytes, time.Since(takenAt))
	})
}

// A middleware of your own takes an estimate with TakeAll, and settles the real cost after the handler has run.
func ExampleLimiter_Settle() {
	ctx := context.Background()
	node, err := jatah.Start(ctx, jatah.Config{Limits: []jatah.Limit{
		{Name: "calls", Rate: jatah.PerDay(10)},
		{Name: "bytes", Rate: jatah.PerDay(1), Burst: 150},
	}})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	calls, _ := node.Lookup("calls")
	bytes, _ := node.Lookup("bytes")

	handler := limitTraffic(node, calls, bytes, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "a response of exactly 30 bytes")
	}))
	for range 3 {
		request := httptest.NewRequest(http.MethodGet, "/", nil)
		request.Header.Set("User", "ada")
		response := httptest.NewRecorder()
		handler.ServeHTTP(response, request)

		callsLeft := calls.Take(ctx, "ada", 0).Remaining
		bytesLeft := bytes.Take(ctx, "ada", 0).Remaining
		fmt.Printf("%d, %d calls and %d bytes left\n", response.Code, callsLeft, bytesLeft)
	}
	// Output:
	// 200, 9 calls and 120 bytes left
	// 200, 8 calls and 90 bytes left
	// 429, 8 calls and 90 bytes left
}
