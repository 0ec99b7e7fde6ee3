package client_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/facts"
)

func key(parts ...string) client.Key { return parts }

func TestADecisionIsWhatTheNodeSays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t, client.Config{}, perMinute("api", 100, 20))
		l := c.Limiter("api")
		fields := func(d client.Decision) string { return fmt.Sprintf("%#v", d) }
		want := client.Decision{
			OK: true, Limit: "api", Key: key("u1"), Cost: 5, Remaining: 15, ResetAfter: 3 * time.Second,
			Mode: "auto", Source: "local",
		}
		if d := l.Take(t.Context(), key("u1"), 5); fields(d) != fields(want) {
			t.Errorf("take: %+v", d)
		}
		want.OK, want.Cost, want.RetryAfter = false, 16, 600*time.Millisecond
		if d := l.Take(t.Context(), key("u1"), 16); fields(d) != fields(want) {
			t.Errorf("a denial: %+v", d)
		}
		want.Cost, want.RetryAfter, want.Reason = 21, client.Never,
			"the cost 21 exceeds the burst 20; the request can never pass"
		if d := l.Take(t.Context(), key("u1"), 21); fields(d) != fields(want) {
			t.Errorf("never: %+v", d)
		}
		if d := l.Refund(t.Context(), key("u1"), 2); !d.OK || d.Remaining != 17 {
			t.Errorf("refund: %+v", d)
		}
		if d := l.Charge(t.Context(), key("u1"), 18); !d.OK || d.Remaining > 0 {
			t.Errorf("charge: %+v", d)
		}
		st, err := l.Peek(t.Context(), key("u1"))
		if err != nil || st.Balance != -1 || st.Burst != 20 || st.Owner != "n1" ||
			st.RetryAfter != 1200*time.Millisecond || st.Mode != "auto" {
			t.Errorf("peek: %+v, %v", st, err)
		}
		if err := l.Reset(t.Context(), key("u1")); err != nil {
			t.Error(err)
		}
		if d := l.Take(t.Context(), key("u1"), 0); d.Err != nil || d.Remaining != 20 {
			t.Errorf("a look after the reset: %+v", d)
		}
	})
}

// Equal lists of parts are the same key in every call. Different lists are different keys.
func TestKeysAreCountedApart(t *testing.T) {
	c := cluster(t, client.Config{}, perMinute("api", 1, 1000))
	keys := []client.Key{
		key("a"), key("a", ""), key("", "a"), key("ab"), key("a", "b"), key("\x00a"), key("\x00\x01a"), key("\xff"),
		key("\xfe"), key("�"),
		key("\xff", "x"), key("\xfe", "x"), key(`"`), key(`\`), key(`a","b`), key("\n"), key("é"), key("a b&c=d"),
		key("\u2028"), key("<>"),
	}
	for i, k := range keys {
		cost := int64(i + 1)
		if d := c.Limiter("api").Take(t.Context(), k, cost); d.Err != nil ||
			d.Remaining != 1000-cost || !reflect.DeepEqual(d.Key, k) {
			t.Errorf("%v: %+v", k, d)
		}
	}
	var batch []client.Request
	for _, k := range keys {
		batch = append(batch, client.Request{Limiter: c.Limiter("api"), Key: k})
	}
	results := c.Batch(t.Context(), batch)
	all := c.TakeAll(t.Context(), batch)
	if !all.OK {
		t.Fatalf("%+v", all)
	}
	for i, k := range keys {
		left := 1000 - int64(i+1)
		st, err := c.Limiter("api").Peek(t.Context(), k)
		if err != nil || st.Remaining != left {
			t.Errorf("peek %v: %+v, %v; want %d", k, st, err, left)
		}
		if results[i].Err != nil || results[i].Remaining != left || all.Decisions[i].Remaining != left {
			t.Errorf("%v: batch %+v, all %+v; want %d", k, results[i], all.Decisions[i], left)
		}
	}
}

// Every request is valid JSON. Valid UTF-8 reads back unchanged, and other bytes are sent as they are.
func FuzzRequestsAreJSON(f *testing.F) {
	f.Add("api", "a", "b", "/x", int64(0))
	f.Add("\x00\"\\", "\xff", "\u2028<>", "", int64(-1))
	f.Fuzz(func(t *testing.T, limit, a, b, route string, cost int64) {
		l := new(client.Client).Limiter(limit).Route(route).Plan(route)
		body := client.Encode(client.Request{Limiter: l, Key: key(a, b), Cost: cost})
		if !json.Valid(body) {
			t.Fatalf("%q", body)
		}
		if !utf8.ValidString(limit+" "+route) || !utf8.Valid(body) {
			return
		}
		type take struct {
			Limit, Route, Plan string
			Key                client.Key
			Cost               int64
		}
		var got take
		if err := json.Unmarshal(body, &got); !reflect.DeepEqual(got, take{limit, route, route, key(a, b), cost}) {
			t.Fatalf("%q is read as %+v, %v", body, got, err)
		}
	})
}

func TestTakeAllAndBatch(t *testing.T) {
	c := cluster(t, client.Config{}, perMinute("a", 1, 10), perMinute("b", 1, 2))
	a, b := c.Limiter("a"), c.Limiter("b")
	rs := []client.Request{{Limiter: a, Key: key("u"), Cost: 3}, {Limiter: b, Key: key("u"), Cost: 3}}
	all := c.TakeAll(t.Context(), rs)
	if all.Err != nil || all.OK || !reflect.DeepEqual(all.Violated, []string{"b"}) || !all.Decisions[0].OK ||
		all.Decisions[1].OK {
		t.Errorf("denied: %+v", all)
	}
	rs[1].Cost = 2
	if all = c.TakeAll(t.Context(), rs); !all.OK || all.Decisions[0].Remaining != 7 {
		t.Errorf("allowed: %+v", all)
	}
	rs[1].Limiter = c.Limiter("nope")
	if err := c.TakeAll(t.Context(), rs).Err; !errors.Is(err, client.ErrUnknownLimit) ||
		!strings.Contains(err.Error(), "takes[1].limit") {
		t.Errorf("an unknown limit: %v", err)
	}
	results := c.Batch(t.Context(), append(rs, client.Request{Limiter: a.Route("/x"), Key: key("u"), Cost: 1},
		client.Request{Limiter: a, Key: key("u"), Cost: 4}))
	if r := results[0]; r.Err != nil || !r.OK || r.Remaining != 4 {
		t.Errorf("0: %+v", r)
	}
	if r := results[1]; !errors.Is(r.Err, client.ErrUnknownLimit) {
		t.Errorf("1: %+v", r)
	}
	if r := results[2]; !errors.Is(r.Err, client.ErrInvalid) || !facts.In(r.Err.Error(), "cost ... route") {
		t.Errorf("2: %+v", r)
	}
	if r := results[3]; r.Err != nil || !r.OK || r.Remaining != 0 {
		t.Errorf("3: %+v", r)
	}
	if got, all := c.Batch(t.Context(), nil), c.TakeAll(t.Context(), nil); len(got) != 0 || !all.OK {
		t.Errorf("nothing: %v, %+v", got, all)
	}
}

func TestALargeBatchIsSplit(t *testing.T) {
	c := cluster(t, client.Config{}, perMinute("api", 1, 1_000_000))
	l := c.Limiter("api")
	var many []client.Request
	for range 1300 {
		many = append(many, client.Request{Limiter: l, Key: key("few bytes"), Cost: 1})
	}
	for range 200 { // in JSON each needs 6 KiB
		many = append(many, client.Request{Limiter: l, Key: key(strings.Repeat("\x01", 1024)), Cost: 1})
	}
	for i, r := range c.Batch(t.Context(), many) {
		want := int64(1_000_000 - i - 1)
		if i >= 1300 {
			want += 1300
		}
		if r.Err != nil || r.Remaining != want {
			t.Fatalf("item %d: %+v, want %d left", i, r, want)
		}
	}
}

func TestRequestsBringAQuota(t *testing.T) {
	l := cluster(t, client.Config{}, perMinute("api", 100, 20)).Limiter("api")
	if d := l.With(client.Plan{Rate: "10/day"}).Take(t.Context(), key("k"), 9); d.Err != nil || d.Remaining != 1 {
		t.Errorf("%+v", d)
	}
	upgraded := l.With(client.Plan{Rates: []string{"15/day"}, Burst: new(int64(20))})
	if st, err := upgraded.Peek(t.Context(), key("k")); err != nil || st.Remaining != 11 {
		t.Errorf("%+v, %v", st, err)
	}
	if d := upgraded.Take(t.Context(), key("k"), 1); d.Err != nil || d.Remaining != 10 {
		t.Errorf("%+v", d)
	}
}

func TestPlansAndRoutes(t *testing.T) {
	limit := perMinute("api", 100, 20)
	limit.Plans = map[string]jatah.Plan{"pro": {Rate: jatah.Per(10, time.Second), Burst: 50}}
	limit.Costs = map[string]int64{"/export": 7}
	c := cluster(t, client.Config{}, limit)
	l := c.Limiter("api")
	if d := l.Plan("pro").Take(t.Context(), key("p"), 30); d.Err != nil || d.Plan != "pro" || d.Remaining != 20 {
		t.Errorf("%+v", d)
	}
	if err := l.Plan("gold").Take(t.Context(), key("p"), 30).Err; !errors.Is(err, client.ErrInvalid) {
		t.Errorf("%v", err)
	}
	if d := l.Route("/export").Take(t.Context(), key("r"), 0); d.Err != nil || d.Cost != 7 || d.Remaining != 13 {
		t.Errorf("%+v", d)
	}
	if st, err := l.Plan("pro").Peek(t.Context(), key("new")); err != nil || st.Plan != "pro" || st.Burst != 50 {
		t.Errorf("%+v, %v", st, err)
	}
}

func TestPermits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t, client.Config{}, jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: 1,
			TTL: 30 * time.Second}, perSecond("api", 1, 1))
		p, d := c.Limiter("jobs").Acquire(t.Context(), key("u"), 10*time.Second)
		if !d.OK || p.ID() == "" || d.ResetAfter != client.Never ||
			time.Until(p.Expires()) != 10*time.Second {
			t.Fatalf("%+v, %+v", p, d)
		}
		none, d := c.Limiter("jobs").Acquire(t.Context(), key("u"), 0)
		if d.Err != nil || d.OK || none != nil || none.Release(t.Context()) != nil {
			t.Errorf("a second: %+v, %+v", none, d)
		}
		if left, err := p.Renew(t.Context(), 0); err != nil || left != 30*time.Second ||
			time.Until(p.Expires()) != left {
			t.Errorf("renewed for %v, %v", left, err)
		}
		ended, cancel := testContext(t)
		cancel()
		if err := p.Release(ended); err != nil {
			t.Errorf("released when the context had ended: %v", err)
		}
		if err := p.Release(t.Context()); err != nil {
			t.Errorf("released twice: %v", err)
		}
		if err := c.Limiter("jobs").Permit(key("u"), p.ID()).Release(t.Context()); !errors.Is(err, client.ErrPermit) {
			t.Errorf("released by its id: %v", err)
		}
		p, d = c.Limiter("jobs").Acquire(t.Context(), key("u"), 0)
		if d.Err != nil || p == nil {
			t.Fatalf("after the release: %v, %v", p, d.Err)
		}
		var pr *client.Problem
		if _, d := c.Limiter("jobs").Acquire(t.Context(), key("u"), -time.Second); !errors.As(d.Err, &pr) ||
			pr.Field != "ttl_ms" {
			t.Errorf("a negative ttl: %v", d.Err)
		}
		if _, d := c.Limiter("api").Acquire(t.Context(), key("u"), 0); !errors.As(d.Err, &pr) || pr.Status != 400 ||
			pr.Field != "limit" {
			t.Errorf("a limit of tokens: %v", d.Err)
		}
		time.Sleep(31 * time.Second)
		if err := p.Release(t.Context()); !errors.Is(err, client.ErrPermit) {
			t.Errorf("released after it expired: %v", err)
		}
	})
}

func TestPermitsUnderAPlan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t, client.Config{}, jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: 1,
			Plans: map[string]jatah.Plan{"pro": {Max: 10}}, Overrides: []jatah.Override{{Key: "acme", Max: 25}}})
		ctx, jobs := t.Context(), c.Limiter("jobs")
		p, d := jobs.Plan("pro").Acquire(ctx, key("u"), 0)
		if d.Err != nil || d.Plan != "pro" || d.Remaining != 9 {
			t.Fatalf("%+v", d)
		}
		if _, err := p.Renew(ctx, 0); err != nil {
			t.Error(err)
		}
		if st, err := jobs.Peek(ctx, key("u")); err != nil || st.Plan != "pro" || st.Burst != 10 || st.Held != 1 {
			t.Errorf("%+v, %v", st, err)
		}
		if _, d := jobs.Acquire(ctx, key("u"), 0); d.Err != nil || d.OK {
			t.Errorf("without the plan: %+v", d)
		}
		if err := p.Release(ctx); err != nil {
			t.Error(err)
		}
		if _, d := jobs.Plan("gold").Acquire(ctx, key("u"), 0); !errors.Is(d.Err, client.ErrInvalid) {
			t.Errorf("an unknown plan: %v", d.Err)
		}
		all, err := c.Limits(ctx)
		if err != nil || all[0].Plans["pro"].Max != 10 || all[0].Overrides[0].Max != 25 {
			t.Errorf("%+v, %v", all, err)
		}
	})
}

func TestDefinitionsAndMembers(t *testing.T) {
	limit := perMinute("team/api", 100, 20)
	limit.Plans = map[string]jatah.Plan{"pro": {Rate: jatah.Per(10, time.Second), Burst: 50}}
	limit.Overrides = []jatah.Override{
		{Key: "vip", Plan: "pro"}, {Prefix: "in:", Rate: jatah.Per(9, time.Second), Burst: 9},
	}
	c := cluster(t, client.Config{}, limit)
	burst, fifty, nine := int64(20), int64(50), int64(9)
	want := client.Limit{
		Name: "team/api", Rate: "100/min", Burst: &burst, Algorithm: "token_bucket", Mode: "auto", Fallback: "share",
		Origin: "local", Plans: map[string]client.Plan{"pro": {Rate: "10/s", Burst: &fifty}},
		Overrides: []client.Override{
			{Key: "vip", PlanName: "pro"}, {Prefix: "in:", Plan: client.Plan{Rate: "9/s", Burst: &nine}},
		},
	}
	if ls, err := c.Limits(t.Context()); err != nil || len(ls) != 1 || !reflect.DeepEqual(ls[0], want) {
		t.Errorf("%+v, %v", ls, err)
	}
	l, err := c.Limiter("team/api").Limit(t.Context())
	if want.ETag = l.ETag; err != nil || !reflect.DeepEqual(l, want) {
		t.Errorf("%+v, %v", l, err)
	}
	if _, err := c.Limiter("nope").Limit(t.Context()); !errors.Is(err, client.ErrUnknownLimit) {
		t.Error(err)
	}
	v, err := c.Cluster(t.Context())
	if err != nil || v.Node != "n1" || !v.Ready || v.K != 1 || v.HandoffTimeout.Seconds() != 2 ||
		v.Grace.Duration != time.Minute || len(v.Members) != 1 {
		t.Fatalf("%+v, %v", v, err)
	}
	if m := v.Members[0]; m.Name != "n1" || !m.Self || m.State != "alive" || !m.InView || !m.Leased ||
		m.Partitions == 0 || m.Incarnation == "" {
		t.Errorf("%+v", m)
	}
	if err := c.Forget(t.Context(), "n 9&"); !errors.Is(err, client.ErrUnknownNode) ||
		!strings.Contains(err.Error(), `n 9&`) {
		t.Error(err)
	}
	if err := c.Ready(t.Context()); err != nil {
		t.Error(err)
	}
	if r, err := c.Do(t.Context(), "POST", "/v1/take",
		map[string]any{"limit": "team/api", "key": "u", "cost": 99}); err != nil || r.Status != 429 ||
		r.Header.Get("Ratelimit") == "" || !strings.Contains(string(r.Body), `"allowed":false`) {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestLimitsAreWrittenAsTheAPIWantsThem(t *testing.T) {
	l := newLab(t)
	s := &script{steps: []http.HandlerFunc{
		says(201, "{}"), says(200, "{}"), problem(409, "defined-in-file"), says(204, ""),
		problem(409, "defined-in-file"),
	}}
	l.serve("n1", s)
	c := l.client(client.Config{}, "n1")
	burst := int64(0)
	limit := client.Limit{
		Name: "a/b", Rate: "5/s", Burst: &burst,
		Overrides: []client.Override{{Key: "x", PlanName: "p"}, {Prefix: "y", Plan: client.Plan{Rate: "1/s"}}},
	}
	for range 2 {
		if err := c.Publish(t.Context(), limit); err != nil {
			t.Error(err)
		}
	}
	if err := c.Publish(t.Context(), limit); !errors.Is(err, client.ErrConflict) {
		t.Error(err)
	}
	if err := c.Unpublish(t.Context(), "a/b"); err != nil {
		t.Error(err)
	}
	if err := c.Unpublish(t.Context(), "a/b"); !errors.Is(err, client.ErrConflict) {
		t.Error(err)
	}
	got := s.requests()
	const body = `{"name":"a/b","rate":"5/s","burst":0,"dry_run":false,` +
		`"overrides":[{"key":"x","plan":"p"},{"prefix":"y","rate":"1/s"}]}`
	if got[0].method != "PUT" || got[0].uri != "/v1/limits/a%2Fb" || got[0].body != body || got[3].method != "DELETE" ||
		got[3].uri != got[0].uri {
		t.Errorf("%+v", got)
	}
}

func TestProblemsAreMatched(t *testing.T) {
	c := cluster(t, client.Config{}, perSecond("api", 1, 1))
	err := c.Limiter("apo").Take(t.Context(), key("u"), 0).Err
	var p *client.Problem
	if !errors.As(err, &p) || p.Status != 404 || p.Type != "urn:jatah:problem:unknown-limit" ||
		p.Title != "Not Found" || p.Field != "limit" ||
		p.Addr != "http://n1" || !strings.Contains(p.Detail, "api") {
		t.Errorf("%+v", p)
	}
	if !errors.Is(err, client.ErrUnknownLimit) || errors.Is(err, client.ErrInvalid) ||
		errors.Is(err, client.ErrConflict) || errors.Is(err, client.ErrUncertain) {
		t.Error(err)
	}
	if !facts.In(err.Error(), `client: ... http://n1 ... 404 ... limit: ... "apo" ... api`) {
		t.Errorf("%q", err)
	}
	for _, r := range []client.Request{
		{Key: key("u"), Cost: -1}, {Key: key("")}, {Key: key()}, {Key: key(strings.Repeat("x", 1025))},
	} {
		err := c.Limiter("api").Take(t.Context(), r.Key, r.Cost).Err
		if !errors.Is(err, client.ErrInvalid) || !errors.As(err, &p) || p.Field == "" {
			t.Errorf("%+v: %v", r, err)
		}
	}
}

func TestBadSettings(t *testing.T) {
	ok := []string{"127.0.0.1:1"}
	for _, c := range []struct {
		cfg  client.Config
		want string
	}{
		{client.Config{}, "Addrs"},
		{client.Config{Addrs: []string{"ftp://x"}}, `"ftp://x"`},
		{client.Config{Addrs: []string{""}}, `""`},
		{client.Config{Addrs: []string{"http://x?y=z"}}, `"http://x?y=z"`},
		{client.Config{Addrs: ok, Timeout: -1}, "Timeout"},
		{client.Config{Addrs: ok, Retry: client.Retry{Attempts: -1}}, "Retry"},
		{client.Config{Addrs: ok, MaxBatch: 1001}, "MaxBatch"},
	} {
		if _, err := client.New(c.cfg); !errors.Is(err, client.ErrConfig) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v, want %q", c.cfg, err, c.want)
		}
	}
	for _, addr := range []string{"127.0.0.1:8080", "http://n1/", "https://x.example/jatah", "[::1]:1"} {
		if _, err := client.New(client.Config{Addrs: []string{addr}}); err != nil {
			t.Errorf("%s: %v", addr, err)
		}
	}
}
