package web

import (
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The embedded middleware and that of the client explain a denial in the same words. The service's customers read
// these texts, so they use no terms of Jatah.
const (
	DetailNever       = "The limit does not allow this request, and waiting will not help."
	DetailBlocked     = "The operator of this service has blocked these requests."
	DetailUnavailable = "The service is temporarily unavailable; try again later."
)

// AppendDetailLimited appends the detail of a denial that ends after wait. It rounds the wait as Retry-After does, up
// to at least one second. The text needs no escaping in JSON.
func AppendDetailLimited(b []byte, wait time.Duration) []byte {
	b = append(b, "Too many requests; try again in "...)
	if wait <= time.Second {
		return append(b, "1 second."...)
	}
	return append(strconv.AppendInt(b, CeilSeconds(wait), 10), " seconds."...)
}

// WriteDenialPage writes a 429 as a short HTML page if the request comes from a browser, and reports whether it did.
// The response must already have its Retry-After and its BlockedHeader, if any.
func WriteDenialPage(w http.ResponseWriter, r *http.Request, status int) bool {
	if status != http.StatusTooManyRequests || !strings.Contains(r.Header.Get("Accept"), "text/html") {
		return false
	}
	advice := adviceFor(w.Header())
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Del("Content-Length")
	w.WriteHeader(status)
	if r.Method != http.MethodHead {
		_, _ = w.Write([]byte(`<!doctype html><html lang="en"><meta name="viewport" content="width=device-width">` +
			"<title>Too many requests</title><h1>Too many requests</h1><p>" + advice + "</p></html>\n"))
	}
	return true
}

// adviceFor says when to try again. A denial without Retry-After never ends, so it gets the detail of the JSON body.
func adviceFor(head http.Header) string {
	switch seconds, err := strconv.ParseFloat(head.Get("Retry-After"), 64); {
	case err == nil:
		return "Try again " + retryIn(seconds) + "."
	case head.Get(BlockedHeader) != "":
		return DetailBlocked
	}
	return DetailNever
}

// retryIn puts a wait into words. It rounds up, to the largest unit of which the wait has at least two.
func retryIn(seconds float64) string {
	const minute, hour, day = 60, 3600, 86400
	switch {
	case seconds >= 2*day:
		return fmt.Sprintf("in %.0f days", math.Ceil(seconds/day))
	case seconds >= 2*hour:
		return fmt.Sprintf("in %.0f hours", math.Ceil(seconds/hour))
	case seconds >= 2*minute:
		return fmt.Sprintf("in %.0f minutes", math.Ceil(seconds/minute))
	case seconds >= 2:
		return fmt.Sprintf("in %.0f seconds", seconds)
	}
	return "in 1 second"
}

const (
	allowOrigin   = "Access-Control-Allow-Origin"
	exposeHeaders = "Access-Control-Expose-Headers"
)

// exposed is shared by all responses and never changed.
var exposed = []string{"Retry-After, RateLimit, RateLimit-Policy, X-RateLimit-Limit, X-RateLimit-Remaining, " +
	"X-RateLimit-Reset, RateLimit-Limit, RateLimit-Remaining, RateLimit-Reset"}

// Expose lets a page of another origin read the rate limit headers, if the page may read the response at all.
func Expose(head, request http.Header) {
	if len(request["Origin"]) == 0 {
		return
	}
	if lines := head[exposeHeaders]; len(lines) == 0 {
		head[exposeHeaders] = exposed
	} else if !slices.Contains(lines, exposed[0]) {
		head[exposeHeaders] = slices.Concat(lines, exposed)
	}
}

// noStore is shared by all denials and never changed.
var noStore = []string{"no-store"}

// PrepareDenial forbids caching, and removes the headers that an outer handler may have set for the normal response.
//
// It also lets a page of another origin read the denial, which the application's CORS handler never sees.
// Browsers accept "*" only for requests without cookies, so no site learns anything about a visitor's session.
// If a CORS handler around the middleware has already decided, its decision stays.
func PrepareDenial(head, request http.Header) {
	head["Cache-Control"] = noStore
	delete(head, "Content-Encoding")
	delete(head, "Etag")
	delete(head, "Last-Modified")
	if len(request["Origin"]) == 0 || len(head[allowOrigin]) > 0 {
		return
	}
	if !slices.ContainsFunc(head["Vary"], func(line string) bool { return strings.Contains(line, "Origin") }) {
		head.Set(allowOrigin, "*")
	}
}
