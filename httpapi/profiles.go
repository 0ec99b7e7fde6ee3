package httpapi

import (
	"bytes"
	"fmt"
	"net/http"
	"runtime"
	"runtime/pprof"
	"time"

	"github.com/jatah-io/jatah/internal/lib/chans"
)

// This file serves the paths of net/http/pprof without that package. Importing it would add its handlers to
// http.DefaultServeMux, without any check of access. It also lets a caller extend the server's WriteTimeout.

const (
	cpuProfile        = "profile" // the name that go tool pprof expects
	defaultCPUSeconds = 10
	maxCPUSeconds     = 25 // leaves 5 s of the WriteTimeout of NewServer for the response
)

func listProfiles(w http.ResponseWriter, _ *http.Request) *problem {
	setProfileHeaders(w, true)
	fmt.Fprintln(w, cpuProfile)
	for _, profile := range pprof.Profiles() {
		fmt.Fprintln(w, profile.Name())
	}
	return nil
}

// profile serves one profile at a time. The next one can begin only after the response is sent, so slow readers
// cannot pile up profiles.
func (h *Handler) profile(w http.ResponseWriter, r *http.Request) *problem {
	if !h.profiling.TryLock() {
		return profileRunning()
	}
	defer h.profiling.Unlock()

	if r.PathValue("profile") == cpuProfile {
		return serveCPUProfile(w, r)
	}
	return serveSnapshot(w, r)
}

// serveCPUProfile measures for ?seconds=, or until the request's context ends.
func serveCPUProfile(w http.ResponseWriter, r *http.Request) *problem {
	q := readQuery(r, "seconds")
	longest := longestCPUProfile(r)
	seconds := q.number("seconds", 1, longest, min(defaultCPUSeconds, longest))
	if q.bad != nil {
		return q.bad
	}
	var profile bytes.Buffer
	if err := pprof.StartCPUProfile(&profile); err != nil {
		return profileRunning() // another part of the program has started one
	}
	chans.Sleep(r.Context().Done(), time.Duration(seconds)*time.Second)
	pprof.StopCPUProfile()
	if r.Context().Err() != nil {
		return unavailable("The request was canceled or timed out before the profile was complete.")
	}
	setProfileHeaders(w, false)
	w.Write(profile.Bytes())
	return nil
}

// longestCPUProfile returns the most seconds that leave a sixth of the server's WriteTimeout for the response.
func longestCPUProfile(r *http.Request) int {
	server, ok := r.Context().Value(http.ServerContextKey).(*http.Server)
	if !ok || server.WriteTimeout <= 0 {
		return maxCPUSeconds
	}
	usable := server.WriteTimeout - server.WriteTimeout/6
	return int(min(usable/time.Second, maxCPUSeconds))
}

// serveSnapshot writes a profile that the runtime collects all the time, such as heap or goroutine.
func serveSnapshot(w http.ResponseWriter, r *http.Request) *problem {
	name := r.PathValue("profile")
	profile := pprof.Lookup(name)
	if profile == nil {
		return &problem{slug: "unknown-path", status: http.StatusNotFound,
			detail: "There is no profile " + quote(name) + "; GET /debug/pprof/ lists them."}
	}
	q := readQuery(r, "debug", "gc")
	debug, gc := q.number("debug", 0, 2, 0), q.number("gc", 0, 1, 0)
	if q.bad != nil {
		return q.bad
	}
	if gc == 1 {
		runtime.GC()
	}
	setProfileHeaders(w, debug > 0)
	_ = profile.WriteTo(w, debug) // fails only if the client is gone
	return nil
}

func setProfileHeaders(w http.ResponseWriter, text bool) {
	contentType := "application/octet-stream"
	if text {
		contentType = "text/plain; charset=utf-8"
	}
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
}

func profileRunning() *problem {
	return &problem{slug: "profile-running", status: http.StatusConflict, retry: time.Second,
		detail: "This node takes one profile at a time; try again when the running one has ended."}
}
