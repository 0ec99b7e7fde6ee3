package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/proto"

	"github.com/jatah-io/jatah/internal/testkit/scale"
)

const callsPerEpisode = 80

var (
	programs string // the directory of jatah and ratelimit
	withPeer bool   // false if ratelimit cannot be downloaded
)

func TestMain(m *testing.M) {
	if err := runTests(m); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

func runTests(m *testing.M) (err error) {
	if _, err := exec.LookPath("redis-server"); err != nil {
		return fmt.Errorf(`%w; ".ci/tools redis" installs it`, err)
	}
	programs, err = os.MkdirTemp("", "jatah-envoy")
	if err != nil {
		return err
	}
	defer os.RemoveAll(programs)
	if withPeer, err = build(context.Background(), programs); err != nil {
		return err
	}
	m.Run() // the test's program ends with this result when TestMain returns
	return nil
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newSetup(t *testing.T, allOrNone bool, files ...string) setup {
	s := setup{programs: programs, dir: t.TempDir(), allOrNone: allOrNone, headers: true}
	check(t, s.writeRules(files...))
	return s
}

func newService(t *testing.T, s setup) *service {
	started := &service{setup: s}
	t.Cleanup(started.stop)
	return started
}

func needPeer(t *testing.T) {
	t.Helper()
	if !withPeer {
		t.Skip("envoyproxy/ratelimit cannot be downloaded")
	}
}

func peerOnRedis(t *testing.T, s setup) *service {
	needPeer(t)
	peer := newService(t, s)
	check(t, peer.startWithRedis(t.Context()))
	return peer
}

// patient keeps a node on a busy machine from answering by the fallback.
const patient = "cluster: {forward_timeout: 1s}\n"

func jatah(t *testing.T, s setup, nodes int) *service {
	cluster := newService(t, s)
	check(t, cluster.startJatah(t.Context(), nodes, patient))
	return cluster
}

// withinOneHour runs a trace that needs all its calls in one window. Two servers cannot cross the end of a window at
// the same call. So it waits if a full hour is near, and it drops the verdict of a trace that has met one even so.
func withinOneHour(t *testing.T, trace func() error) {
	t.Helper()
	const margin = 2 * time.Second
	hourAt := func(offset time.Duration) time.Time { return time.Now().Add(offset).Truncate(time.Hour) }
	for !hourAt(-margin).Equal(hourAt(2 * margin)) {
		time.Sleep(100 * time.Millisecond)
	}
	hour := hourAt(0)
	err := trace()
	if !hourAt(margin).Equal(hour) {
		t.Log("a trace has met the end of a window, and does not count")
		return
	}
	if err != nil {
		t.Error(err)
	}
}

func TestRandomCallsGetThePeersAnswers(t *testing.T) {
	firstSeed, episodes := scale.FirstSeed(), uint64(scale.Times(24))
	var files []string
	for i := range episodes {
		files = append(files, newEpisode(firstSeed+i).file)
	}
	rivals := []struct {
		name  string
		start func(*testing.T, setup) *service
		view  view
	}{
		{"one node", func(t *testing.T, s setup) *service { return jatah(t, s, 1) }, wholeAnswer},
		{"three nodes", func(t *testing.T, s setup) *service { return jatah(t, s, 3) }, codes},
	}
	for _, rival := range rivals {
		for _, allOrNone := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, all_or_none %t", rival.name, allOrNone), func(t *testing.T) {
				s := newSetup(t, allOrNone, files...)
				c := comparison{peer: peerOnRedis(t, s), rival: rival.start(t, s), view: rival.view}
				c.leftOut = map[string]int{}
				for i := range episodes {
					withinOneHour(t, func() error { return c.play(t.Context(), newEpisode(firstSeed+i)) })
				}
				t.Logf("%d calls agree, of which %d are denied. Left out: %v", c.agreed, c.denied, c.leftOut)
			})
		}
	}
}

type comparison struct {
	peer, rival    *service
	view           view
	agreed, denied int
	leftOut        map[string]int // calls, by the difference that they would meet
}

// play sends each call of an episode to both services, and stops at the first difference.
func (c *comparison) play(ctx context.Context, e *episode) error {
	var history strings.Builder
	for range callsPerEpisode {
		request := e.request()
		if reason := c.onPurpose(ctx, e, request); reason != "" {
			c.leftOut[reason]++
			continue
		}
		start := time.Now()
		want, wantErr := c.peer.call(ctx, 0, request)
		got, gotErr := c.rival.call(ctx, e.IntN(3), request)
		fmt.Fprintf(&history, "%s\n    %s\n", describe(request), summary(want, wantErr))
		same := (gotErr == nil) == (wantErr == nil)
		if same && gotErr == nil {
			enforceQuotas(want, got)
			hideShadows(want, got)
			alignResets(got, want, time.Since(start))
			same = proto.Equal(c.view(got), c.view(want))
		}
		if !same {
			return fmt.Errorf("%s\n%sbut %s\nwant %v\n got %v",
				e.file, &history, summary(got, gotErr), want, got)
		}
		c.agreed++
		if want.GetOverallCode() == rls.RateLimitResponse_OVER_LIMIT {
			c.denied++
		}
	}
	return nil
}

// enforceQuotas updates an answer of the pinned peer, which predates denials in quota_mode. It reports an exceeded
// quota as OK without a reset, so that reset is not compared.
func enforceQuotas(want, got *rls.RateLimitResponse) {
	quotas, exceeded := 0, 0
	for i, s := range want.Statuses {
		if !strings.HasSuffix(s.GetCurrentLimit().GetName(), quota) {
			continue
		}
		quotas++
		if s.DurationUntilReset == nil && i < len(got.Statuses) {
			exceeded++
			s.Code = rls.RateLimitResponse_OVER_LIMIT
			s.DurationUntilReset = got.Statuses[i].DurationUntilReset
		}
	}
	if quotas > 0 && exceeded == quotas {
		want.OverallCode = rls.RateLimitResponse_OVER_LIMIT
	}
}

// hideShadows removes the limits in shadow_mode from an answer of the peer, because Jatah hides them from clients. The
// peer's headers may describe such a limit, so they are not compared then.
func hideShadows(want, got *rls.RateLimitResponse) {
	for _, s := range want.Statuses {
		if strings.HasPrefix(s.GetCurrentLimit().GetName(), shadow) {
			s.CurrentLimit, s.DurationUntilReset = nil, nil
			want.ResponseHeadersToAdd = got.ResponseHeadersToAdd
		}
	}
}

// A view is the part of an answer that is compared.
type view func(*rls.RateLimitResponse) *rls.RateLimitResponse

func wholeAnswer(answer *rls.RateLimitResponse) *rls.RateLimitResponse { return answer }

// codes leaves out the remainders. A node of a cluster does not know what the others have spent of their escrow.
func codes(answer *rls.RateLimitResponse) *rls.RateLimitResponse {
	part := &rls.RateLimitResponse{OverallCode: answer.OverallCode}
	for _, s := range answer.Statuses {
		part.Statuses = append(part.Statuses,
			&rls.RateLimitResponse_DescriptorStatus{Code: s.Code, CurrentLimit: s.CurrentLimit})
	}
	return part
}

// alignResets gives got the resets of want, where the time that the two calls took explains the difference.
func alignResets(got, want *rls.RateLimitResponse, took time.Duration) {
	slack := int64(took/time.Second) + 1 // resets are whole seconds
	near := func(a, b int64) bool { return max(a-b, b-a) <= slack }
	for i := range min(len(got.Statuses), len(want.Statuses)) {
		g, w := got.Statuses[i].DurationUntilReset, want.Statuses[i].DurationUntilReset
		if g != nil && w != nil && near(g.Seconds, w.Seconds) {
			g.Seconds = w.Seconds
		}
	}
	for i := range min(len(got.ResponseHeadersToAdd), len(want.ResponseHeadersToAdd)) {
		g, w := got.ResponseHeadersToAdd[i], want.ResponseHeadersToAdd[i]
		a, errA := strconv.ParseInt(g.Value, 10, 64)
		b, errB := strconv.ParseInt(w.Value, 10, 64)
		if w.Key == "RateLimit-Reset" && errA == nil && errB == nil && near(a, b) {
			g.Value = w.Value
		}
	}
}

// describe is a call in one line.
func describe(r *rls.RateLimitRequest) string {
	text := fmt.Sprintf("%q hits %d:", r.Domain, r.HitsAddend)
	for _, d := range r.Descriptors {
		text += " ("
		for _, entry := range d.Entries {
			text += fmt.Sprintf(" %s=%.8s", entry.Key, entry.Value)
		}
		if d.HitsAddend != nil {
			text += fmt.Sprint(" hits ", d.HitsAddend.Value)
		}
		if d.Limit != nil {
			text += fmt.Sprint(" own ", d.Limit.RequestsPerUnit)
		}
		text += " )"
	}
	return text
}

// summary is an answer in one line, such as "OVER_LIMIT: OK 9/10, OVER_LIMIT 0/1, OK".
func summary(answer *rls.RateLimitResponse, err error) string {
	if err != nil {
		return "error: " + err.Error()
	}
	var parts []string
	for _, s := range answer.Statuses {
		part := s.Code.String()
		if s.CurrentLimit != nil {
			part += fmt.Sprintf(" %d/%d", s.LimitRemaining, s.CurrentLimit.RequestsPerUnit)
		}
		parts = append(parts, part)
	}
	return answer.OverallCode.String() + ": " + strings.Join(parts, ", ")
}
