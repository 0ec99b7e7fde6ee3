package client_test

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// A bubble starts on 1 January 2000, at the Unix time 946684800.
func TestTheTransportWaitsAsRealRemotesAsk(t *testing.T) {
	for _, c := range []struct {
		status  int
		headers string
		wait    time.Duration // 0: the response is no refusal
	}{
		{429, "Retry-After: 2.997", 2997 * ms},
		{503, "Retry-After: 2.5", 2500 * ms},
		{403, "Retry-After: 3", 3000 * ms},
		{529, "Retry-After: 3s", 3000 * ms},
		{429, "Retry-After: 3 seconds", 3000 * ms},
		{429, "Retry-After: 1|Retry-After: 3", 3000 * ms},
		{429, "Retry-After: 946684803", 3000 * ms},
		{429, "Retry-After: 946684802500", 2500 * ms},
		{429, "Retry-After: 2000-01-01T00:00:03Z", 3000 * ms},
		{429, "Retry-After: Sat, 1 Jan 2000 01:00:03 +0100", 3000 * ms},
		{429, "Retry-After-Ms: 2500", 2500 * ms},
		{403, "X-RateLimit-Remaining: 0|X-RateLimit-Reset: 946684803", 3000 * ms},
		{429, "X-RateLimit-Remaining: 0.0|X-RateLimit-Reset: 3", 3000 * ms},
		{429, `RateLimit: "day";r=7;t=900, "minute";r=0;t=3`, 3000 * ms},
		{429, `RateLimit: "day";a=7;w=900, "minute";a=0;w=3`, 3000 * ms},
		{403, `RateLimit: "second";r=0;t=1|RateLimit: "minute"; w=3; a=0`, 3000 * ms},
		{429, `RateLimit: "minute";w=60;r=0;t=3`, 3000 * ms},
		{403, `RateLimit: "minute";a=5;w=3`, 0},
		{429, `Retry-After: 1|RateLimit: "api";r=0;t=60`, 1000 * ms},
		{403, "X-RateLimit-Remaining: 9|X-RateLimit-Reset: 946684803", 0},
		{403, "Retry-After: soon", 0},
		{202, "Retry-After: 3", 0},
	} {
		t.Run(c.headers, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				refuse := func(w http.ResponseWriter, _ *http.Request) {
					for line := range strings.SplitSeq(c.headers, "|") {
						name, value, _ := strings.Cut(line, ": ")
						w.Header().Add(name, value)
					}
					w.WriteHeader(c.status)
				}
				web := paced(t, serving(t, scripted(refuse, yes)), client.TransportConfig{})
				began, want := time.Now(), 200
				if c.wait == 0 {
					want = c.status
				}
				wantGet(t, web, "http://one/", want)
				expect.InRange(t, "the wait", time.Since(began), c.wait, c.wait+101*ms)
			})
		})
	}
}

func TestTheTransportSendsNothingUntilAQuotaIsBack(t *testing.T) {
	for _, field := range []string{`"hourly";r=0;t=60`, `"hourly";a=0;w=60`} {
		synctest.Test(t, func(t *testing.T) {
			sent := 0
			refuse := func(w http.ResponseWriter, _ *http.Request) {
				sent++
				w.Header().Set("RateLimit", field)
				w.WriteHeader(http.StatusTooManyRequests)
			}
			web := paced(t, serving(t, http.HandlerFunc(refuse)), client.TransportConfig{})
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			for range 5 {
				r, _ := http.NewRequestWithContext(ctx, "GET", "http://one/", nil)
				if resp, err := web.Do(r); err == nil {
					resp.Body.Close()
				}
			}
			expect.Equal(t, "requests after "+field, sent, 1)
		})
	}
}
