package distributed

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-redis/redis_rate/v10"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/jatah-io/jatah/bench/compare/internal/servers"
	"github.com/jatah-io/jatah/bench/compare/report"
	"github.com/jatah-io/jatah/client"
)

const (
	rueidisPeer     = "rueidis INCREX"
	clientPeer      = "jatah, Go client"
	middlewarePeer  = "jatah, Go client's middleware"
	httpPeer        = "jatah, plain HTTP"
	forwardAuthPeer = "jatah, forward auth"
)

const remoteConfig = `
limits:
  - {name: known, rate: 100/min}
  - {name: new, rate: 5/day}
max_keys: 20000000
trusted_proxies: [127.0.0.1]
edge:
  rules:
    - {name: known, path: /known, limits: [{limit: known, key: address}]}
    - {name: new, path: /new, limits: [{limit: new, key: address}]}
`

// A workload is a limit of remoteConfig, and its users. Each user is an address, which is only a key.
type workload struct {
	limit        string
	rate         redis_rate.Limit
	first, users uint32
	taken        atomic.Uint32
}

var newUsers = &workload{
	limit: "new", rate: redis_rate.Limit{Rate: 5, Burst: 5, Period: 24 * time.Hour}, first: 241 << 24, users: 1 << 27,
}

// knownUsers returns other users for each round, so that a fast machine does not use up their limits.
func knownUsers(round int) *workload {
	const users = 20_000
	return &workload{limit: "known", rate: redis_rate.PerMinute(100), first: 240<<24 + uint32(round)*users, users: users}
}

func (w *workload) next() string {
	n := w.first + w.taken.Add(1)%w.users
	return netip.AddrFrom4([4]byte{byte(n >> 24), byte(n >> 16), byte(n >> 8), byte(n)}).String()
}

// remotePeers are the running servers, and the clients that call them.
type remotePeers struct {
	redis, jatah *servers.Group
	rates        *redis_rate.Limiter
	pipelining   rueidis.Client
	client       *client.Client
	web          *http.Client
}

func startRemotePeers(ctx context.Context, dir string, n int, all *cleanup) (p *remotePeers, err error) {
	const timeout = 10 * time.Second
	p = &remotePeers{web: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: remoteCallers}}}
	if p.redis, err = servers.RedisLike(ctx, dir, n); err != nil {
		return nil, err
	}
	all.add(p.redis.Stop)
	file := filepath.Join(dir, "remote.yaml")
	if err := os.WriteFile(file, []byte(remoteConfig), 0o600); err != nil {
		return nil, err
	}
	if p.jatah, err = servers.NodesWith(ctx, dir, n, nil, "--config", file); err != nil {
		return nil, err
	}
	all.add(p.jatah.Stop)
	db := redis.NewClient(&redis.Options{Addr: p.redis.Addr, ReadTimeout: timeout})
	all.add(db.Close)
	p.rates = redis_rate.NewLimiter(db)
	if p.pipelining, err = dialRueidis(p.redis.Addr); err != nil {
		return nil, err
	}
	all.add(func() error { p.pipelining.Close(); return nil })
	p.client, err = client.New(client.Config{Addrs: p.jatah.HTTP, Timeout: timeout})
	return p, err
}

func (p *remotePeers) pids() (pids []int) {
	for _, server := range slices.Concat(p.redis.Procs, p.jatah.Procs) {
		pids = append(pids, server.PID())
	}
	return pids
}

// targets returns the ways to decide a workload. The first is the fastest of Jatah's peers.
func (p *remotePeers) targets(w *workload) []target {
	limiter := p.client.Limiter(w.limit)
	var calls atomic.Uint32
	anyNode := func() string { return "http://" + p.jatah.HTTP[int(calls.Add(1))%len(p.jatah.HTTP)] }
	return []target{
		w.target(rueidisPeer, "Redis's own counter of a fixed window, through a client that pipelines by itself", p.redis,
			increx(p.pipelining, w.rate)),
		w.target(redisRate, "GCRA in a script; go-redis at its defaults, "+p.redis.Note, p.redis,
			func(ctx context.Context, key string) (bool, error) {
				res, err := p.rates.Allow(ctx, key, w.rate)
				return err == nil && res.Allowed == 1, err
			}),
		w.target(clientPeer, "`Limiter.Take` of one client that has all addresses", p.jatah,
			func(ctx context.Context, key string) (bool, error) {
				d := limiter.Take(ctx, client.Key{key}, 1)
				return admitted(d), d.Err
			}),
		w.target(middlewarePeer, "around an empty handler; it also sets five headers", p.jatah, throughMiddleware(limiter)),
		w.target(httpPeer, "`POST /v1/take` with Go's `http.Client`, to each server in turn", p.jatah,
			func(ctx context.Context, key string) (bool, error) {
				body := `{"limit":"` + w.limit + `","key":"` + key + `"}`
				return p.call(ctx, http.MethodPost, anyNode()+"/v1/take", strings.NewReader(body), http.Header{})
			}),
		w.target(forwardAuthPeer, "with Go's `http.Client` in the place of a proxy", p.jatah,
			func(ctx context.Context, key string) (bool, error) {
				return p.call(ctx, http.MethodGet, anyNode()+"/v1/forward-auth", nil, http.Header{
					"X-Forwarded-Method": {http.MethodGet}, "X-Forwarded-Uri": {"/" + w.limit}, "X-Forwarded-For": {key},
				})
			}),
	}
}

type takeFunc = func(ctx context.Context, key string) (bool, error)

func (w *workload) target(name, note string, g *servers.Group, take takeFunc) target {
	const twoSyncs = 200 * time.Millisecond // a delta leaves in one, and its backup in the next
	return target{name: name, note: note, nextKey: w.next, take: take, procs: g.Procs, settle: twoSyncs}
}

// call reports whether the response has the status 200.
func (p *remotePeers) call(ctx context.Context, method, url string, body io.Reader, head http.Header) (bool, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, body)
	if err != nil {
		return false, err
	}
	req.Header = head
	resp, err := p.web.Do(req)
	if err != nil {
		return false, err
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return resp.StatusCode == http.StatusOK, errors.Join(err, resp.Body.Close())
}

// limited returns the client's middleware around an empty handler. The key is the request's query.
func limited(limiter *client.Limiter) http.Handler {
	return limiter.Middleware(client.MiddlewareConfig{
		Key: func(r *http.Request) client.Key { return client.Key{r.URL.RawQuery} },
	})(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
}

// An exchange is a request and its response writer. A server reuses most of their memory too.
type exchange struct {
	r      *http.Request
	head   http.Header
	denied bool
}

func (e *exchange) Header() http.Header         { return e.head }
func (e *exchange) WriteHeader(int)             { e.denied = true }
func (e *exchange) Write(b []byte) (int, error) { return len(b), nil }

// throughMiddleware serves a request without a connection. Only a node's decision has headers.
func throughMiddleware(limiter *client.Limiter) takeFunc {
	handler, idle := limited(limiter), make(chan *exchange, remoteCallers)
	for range remoteCallers {
		r := httptest.NewRequestWithContext(context.Background(), http.MethodGet, "/", nil)
		idle <- &exchange{r: r, head: http.Header{}}
	}
	return func(_ context.Context, key string) (bool, error) {
		e := <-idle
		defer func() { idle <- e }()
		clear(e.head)
		e.r.URL.RawQuery, e.denied = key, false
		handler.ServeHTTP(e, e.r)
		return !e.denied && len(e.head) > 0, nil
	}
}

// compareApplications measures whole requests. Their takes come less closely together, and so share fewer batches.
func (p *remotePeers) compareApplications(ctx context.Context, w *workload, emit func(report.Sample)) error {
	bare := target{name: "no limiter", nextKey: w.next}
	bare.take = func(context.Context, string) (bool, error) { return true, nil }
	for _, t := range append(p.targets(w)[:4], bare) {
		var handler http.Handler = http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
			if ok, _ := t.take(r.Context(), r.URL.RawQuery); !ok {
				rw.WriteHeader(http.StatusTooManyRequests)
			}
		})
		if t.name == middlewarePeer {
			handler = limited(p.client.Limiter(w.limit))
		}
		app, visitors := httptest.NewServer(handler), t
		visitors.take = func(ctx context.Context, key string) (bool, error) {
			return p.call(ctx, http.MethodGet, app.URL+"?"+key, nil, http.Header{})
		}
		_, errWarm := visitors.load(ctx, remoteCallers, remoteTurn/3)
		cpu, err := visitors.cpuPerDecision(ctx, remoteCallers)
		app.Close()
		if err := cmp.Or(errWarm, err); err != nil {
			return err
		}
		name := remoteCase(len(p.jatah.Procs), w.limit, remoteCallers)
		emit(report.Sample{Case: name, Peer: t.name, Unit: applicationCPU, Value: cpu})
	}
	return nil
}
