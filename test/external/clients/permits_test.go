//go:build unix

package clients

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

// briefTTL is the ttl of the limit "brief".
const briefTTL = 3 * time.Second

// An interception is a request on its way to a node.
type interception struct {
	Permit string
	Waited int64 `json:"waited_ms"`

	hungUp  <-chan struct{} // closed when the client has closed at least its own direction
	forward func()          // returns when the node has responded
}

// intercept returns an address that passes each request to handle. The client gets the node's response when handle
// returns, and a closed connection if the request was not forwarded.
func (s *scene) intercept(node int, handle func(interception)) string {
	return serve(s.T, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // the node rejects a body that is cut short
		var response *httptest.ResponseRecorder
		call := interception{hungUp: r.Context().Done(), forward: func() {
			r := r.WithContext(s.Context())
			r.Body, r.Host, response = io.NopCloser(bytes.NewReader(body)), s.cluster.http[node], httptest.NewRecorder()
			httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: r.Host}).ServeHTTP(response, r)
		}}
		_ = json.Unmarshal(body, &call) // and one that is no JSON
		if handle(call); response == nil {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(response.Code)
		w.Write(response.Body.Bytes())
	})
}

// acquireWait returns a wait for a permit of the scene's own key.
func (s *scene) acquireWait(limit string, deadline int) op {
	o := s.op("acquire", limit, 0)
	o.Wait, o.Deadline = true, deadline
	return o
}

func (s *scene) release() { s.want(op{Op: "release"}, "allowed") }

func (s *scene) wantLost(want bool) {
	s.Helper()
	if got := s.do(op{Op: "lost"}).Allowed; got != want {
		s.Errorf("the permit is lost: got %t, want %t", got, want)
	}
}

func (s *scene) held(o op) int64 { return s.state(o.Limit, o.Key...).Held }

func (s *scene) wantHeld(o op, want int64) {
	s.Helper()
	if got := s.held(o); got != want {
		s.Errorf("%d permits of %s are held, want %d", got, o.Limit, want)
	}
}

func permits(s *scene) {
	acquire := s.op("acquire", "jobs", 0)
	pro, three := acquire, acquire
	pro.Plan, three.Max = "pro", 3
	for _, o := range []op{acquire, pro, three} {
		s.want(o, "allowed")
		s.want(o, "denied")
	}
	for held := int64(3); held > 0; held-- {
		s.wantHeld(acquire, held)
		s.wantLost(false)
		s.release()
	}
	s.wantHeld(acquire, 0)
	s.want(s.op("acquire", "api", 0), "invalid")
	s.connect(op{Addrs: proctest.Addresses(s.T, nodes), Timeout: 2000})
	s.want(acquire, "unavailable")
}

// A waiter that has given up must not get the permit later.
func failedPermitWaits(s *scene) {
	wait := s.acquireWait("jobs", 0)
	s.want(wait, "allowed")
	s.want(s.acquireWait("jobs", 300), "deadline")
	s.release()
	s.want(s.acquireWait("jobs", 30_000), "allowed")
	s.release()
	s.want(s.acquireWait("api", 0), "invalid")
	wait.Key = client.Key{s.Name()}
	s.block(s.cluster.http[0], "jobs", s.Name())
	s.connect(op{Addrs: s.addrs[:1]})
	s.want(wait, "invalid")
}

func permitWaitsOverTLS(s *scene) {
	s.connect(op{Addrs: []string{s.secure}, CAFile: s.caFile, Token: token})
	for range 2 {
		s.want(s.acquireWait("jobs", 20_000), "allowed")
		s.want(s.acquireWait("jobs", 200), "deadline")
		s.release()
	}
}

// The older of two waiters loses its connection, and is still first after it has asked again at another node.
func permitsInTurn(s *scene) {
	rival, d := s.direct(s.cluster.http[0]).Limiter("jobs").Acquire(s.Context(), s.op("", "", 0).Key, 0)
	if !d.OK {
		s.Fatalf("got %+v", d)
	}
	var requests atomic.Int64
	overtaken := make(chan struct{})
	handle := func(call interception) {
		switch requests.Add(1) {
		case 1:
			<-overtaken
			return
		case 2:
			time.AfterFunc(200*time.Millisecond, func() { close(overtaken) })
		case 3:
			time.AfterFunc(time.Second, func() { _ = rival.Release(s.Context()) }) // after an error, no job passes
		}
		call.forward()
	}
	s.connect(op{Addrs: []string{s.intercept(1, handle), s.intercept(2, handle)}})
	older := s.acquireWait("jobs", 60_000)
	older.Op = "job"
	newer := older
	newer.After = 1000
	got := s.together([]op{older, newer})
	if !got[0].Allowed || got[1].Count != got[0].Count+1 {
		s.Errorf("got %+v, want the jobs in their order", got)
	}
	s.wantHeld(older, 0)
}

// A permit outlives its ttl, although the node that has issued it freezes.
func renewedPermit(s *scene) {
	var issuer atomic.Int64
	var addrs []string
	for node := 1; node <= 2; node++ {
		addrs = append(addrs, s.intercept(node, func(call interception) {
			if issuer.CompareAndSwap(0, int64(node)) || issuer.Load() != int64(node) {
				call.forward()
			} else {
				<-call.hungUp
			}
		}))
	}
	s.connect(op{Addrs: addrs, Timeout: 1000})
	acquire := s.op("acquire", "brief", 0)
	s.want(acquire, "allowed")
	time.Sleep(briefTTL)
	s.wantLost(false)
	s.wantHeld(acquire, 1)
	s.release()
}

// A holder that is cut off knows of its loss when a rival gets the slot. Afterwards its work counts again.
func lostPermit(s *scene) {
	var cutOff atomic.Bool
	s.connect(op{Addrs: []string{s.intercept(0, func(call interception) {
		if !cutOff.Load() {
			call.forward()
		}
	})}})
	acquire := s.op("acquire", "brief", 0)
	s.want(acquire, "allowed")
	cutOff.Store(true)
	rival, d := s.direct(s.cluster.http[1]).Limiter("brief").AcquireWait(s.Context(), acquire.Key, 0)
	if !d.OK {
		s.Fatalf("got %+v", d)
	}
	s.wantLost(true)
	check(s.T, rival.Release(s.Context()))
	cutOff.Store(false)
	eventually(s.T, "the permit is replaced", func() bool { return s.held(acquire) == 1 })
	s.wantLost(true)
	s.release()
	eventually(s.T, "the replacement is no longer renewed", func() bool { return s.held(acquire) == 0 })
}

// A node forgets a permit long before it expires, as in a restart without state.
func forgottenPermit(s *scene) {
	acquire, nodes := s.op("acquire", "brief", 0), s.direct(s.cluster.http[0]).Limiter("brief")
	var forget sync.Once
	var replacementAge atomic.Int64
	s.connect(op{Addrs: []string{s.intercept(0, func(call interception) {
		if call.Permit != "" {
			forget.Do(func() { _ = nodes.Permit(acquire.Key, call.Permit).Release(s.Context()) }) // or none is replaced
		}
		call.forward()
		replacementAge.CompareAndSwap(0, call.Waited)
	})}})
	s.want(acquire, "allowed")
	eventually(s.T, "the permit is replaced", func() bool { return replacementAge.Load() > 0 })
	if age := replacementAge.Load(); age < briefTTL.Milliseconds()/4 {
		s.Errorf("the replacement has waited for %d ms, want the time since the first request", age)
	}
	s.wantLost(true)
	s.wantHeld(acquire, 1)
	s.release()
}

// The first permit has expired when it arrives, so the wait goes on.
func lateGrant(s *scene) {
	var requests atomic.Int64
	s.connect(op{Addrs: []string{s.intercept(0, func(call interception) {
		if call.forward(); requests.Add(1) == 1 {
			time.Sleep(briefTTL)
		}
	})}})
	wait := s.acquireWait("brief", 0)
	s.want(wait, "allowed")
	s.wantLost(false)
	s.wantHeld(wait, 1)
	s.release()
}

// The caller gives up when the node has already granted its permit.
func grantAfterCancellation(s *scene) {
	var granted atomic.Bool
	s.connect(op{Addrs: []string{s.intercept(0, func(call interception) {
		if call.forward(); call.Permit == "" {
			granted.Store(true)
			<-call.hungUp
		}
	})}})
	wait := s.acquireWait("jobs", 0)
	wait.GiveUp = 300
	eventually(s.T, "a request reaches the node", func() bool {
		if r := s.together([]op{wait})[0]; r.outcome() != "deadline" {
			s.Fatalf("got %+v, want no permit", r)
		}
		return granted.Load()
	})
	s.wantHeld(wait, 0)
}

// A wait goes on when its node freezes, or closes the connection to make room.
func interruptedWaits(s *scene) {
	tokens := s.op("wait", "api", 1)
	tokens.Deadline = 6000
	for name, fail := range map[string]func(interception){
		"freezes": func(call interception) { <-call.hungUp },
		"evicts":  func(interception) {},
	} {
		for _, wait := range []op{tokens, s.acquireWait("jobs", 6000)} {
			var requests atomic.Int64
			s.connect(op{Timeout: 500, Addrs: []string{s.intercept(0, func(call interception) {
				if requests.Add(1) == 1 {
					fail(call)
				} else {
					call.forward()
				}
			})}})
			wait.Key = client.Key{s.Name(), name}
			if wait.Op == "acquire" {
				wait.Op = "job"
			}
			if r := s.do(wait); !r.Allowed {
				s.Errorf("%s at a node that %s: got %s %s", wait.Op, name, r.outcome(), r.Detail)
			}
		}
	}
}

// A node that never completes a handshake may be frozen, so a wait for tokens goes on. One that refuses is down.
func waitsWithoutANode(s *scene) {
	silent, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts for it
	check(s.T, err)
	defer silent.Close()
	wait, began := s.op("wait", "api", 1), time.Now()
	s.connect(op{Addrs: []string{"https://" + silent.Addr().String()}, CAFile: s.caFile, Timeout: 100})
	wait.Deadline = 1500
	if r := s.do(wait); r.Allowed || time.Since(began) < 700*time.Millisecond {
		s.Errorf("got %+v after %v, want a failure near the deadline", r, time.Since(began))
	}
	s.connect(op{Addrs: proctest.Addresses(s.T, nodes), Timeout: 2000})
	s.want(s.op("wait", "api", 1), "unavailable")
	s.want(s.acquireWait("jobs", 300), "deadline")
}

func pause(s *scene) {
	hour, past := s.op("pause", "fast", 0), s.op("pause", "fast", 0)
	hour.For, past.For = 3600_000, -1000
	s.want(hour, "allowed")
	s.want(past, "allowed")
	state, err := s.direct(s.cluster.http[0]).Limiter("fast").Peek(s.Context(), hour.Key)
	if err != nil || state.RetryAfter < 59*time.Minute || state.RetryAfter > 61*time.Minute {
		s.Errorf("got %+v and %v, want a pause of an hour", state, err)
	}
	wait := s.op("wait", "fast", 1)
	wait.Deadline = 30_000
	s.want(wait, "deadline")
	slow := hour
	slow.Key, slow.Quota = client.Key{s.Name()}, &client.Quota{Rate: "100/month"} // a pause would use up the month
	s.want(slow, "invalid")
	hour.Limit = "jobs"
	s.want(hour, "invalid")
}

// keepPermit acquires a permit that node 1 owns. The function that it returns checks that the permit has survived.
func (s *scene) keepPermit() func() {
	acquire, survivor := s.op("acquire", "lasting", 0), s.direct(s.cluster.http[1]).Limiter("lasting")
	tries := 0
	eventually(s.T, "node 1 owns the permit's key", func() bool {
		tries++
		acquire.Key = client.Key{fmt.Sprint(s.Name(), tries)}
		state, err := survivor.Peek(s.Context(), acquire.Key)
		return err == nil && state.Owner == "n1"
	})
	s.want(acquire, "allowed")
	return func() {
		s.wantLost(false)
		s.wantHeld(acquire, 1)
		s.release()
		s.wantHeld(acquire, 0)
	}
}
