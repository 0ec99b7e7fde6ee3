package clients

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/proc"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

// limit is the number of requests that every application allows in a window.
const limit = 2

// library is a limiter in a running application. It is not safe for concurrent use.
type library struct {
	name      string
	addresses []string // of the application's processes; nil if the library is not installed

	database    int
	refills     bool // a token bucket: one request comes back after half of the window
	noRemaining bool
	noReset     bool
	// The library writes a pipeline in pieces. If the node stops between two pieces, it sends all of them again.
	piecemeal bool

	turn int
}

type answer struct {
	allowed    bool
	remaining  string
	retryAfter time.Duration
}

func startNode(t *testing.T, fronts []string) []string {
	return startApp(t, fronts, "app.mjs", "node", "-e", "require.resolve('./testdata/node_modules/ioredis')")
}

func startPython(t *testing.T, fronts []string) []string {
	return startApp(t, fronts, "app.py", python, "-c", "import django_redis, limits, redis")
}

func startLibraries(t *testing.T, fronts []string) []*library {
	golang := startGo(t, fronts)
	node := startNode(t, fronts)
	python := startPython(t, fronts)
	ruby := startApp(t, fronts, "app.rb", "ruby", "-e", "gem 'rack-attack'; gem 'redis'; gem 'webrick'")
	return []*library{
		{name: "go-redis", addresses: golang},
		{name: "redis_rate", addresses: golang, refills: true},
		{name: "express-ioredis", addresses: node},
		{name: "express-node-redis", addresses: node},
		{name: "flexible-ioredis", addresses: node},
		{name: "flexible-node-redis", addresses: node},
		{name: "fastify", addresses: node, noReset: true},
		{name: "limits-fixed", addresses: python},
		{name: "limits-moving", addresses: python},
		{name: "redis-py-pipeline", addresses: python},
		{name: "django", addresses: python, database: 1},
		{name: "rack-attack", addresses: ruby, piecemeal: true},
		{name: "traefik", addresses: startTraefik(t, fronts), refills: true, noRemaining: true, noReset: true},
	}
}

// startApp runs a file of testdata. It returns nil if the interpreter fails with the arguments of the probe.
func startApp(t *testing.T, fronts []string, file, interpreter string, probe ...string) []string {
	if exec.Command(interpreter, probe...).Run() != nil {
		return nil
	}
	own := proctest.Addresses(t, 1)
	proctest.Start(t, proc.Spec{
		Program: interpreter,
		Args:    append([]string{"testdata/" + file, own[0]}, fronts...),
		Ready:   proc.TCPReady(own[0]),
	})
	return own
}

// startTraefik starts one Traefik for each node.
func startTraefik(t *testing.T, fronts []string) []string {
	program, err := exec.LookPath("traefik")
	if err != nil {
		return nil
	}
	own := proctest.Addresses(t, nodes)
	for i, address := range own {
		proctest.Start(t, proc.Spec{
			Program: program,
			Args: []string{"--entrypoints.web.address=" + address, "--providers.file.filename=testdata/traefik.yaml",
				"--ping.manualrouting", "--ping.entrypoint=web", "--global.checknewversion=false"},
			Env:   []string{"REDIS=" + fronts[i]},
			Ready: proc.HTTPReady("http://" + address + "/1"),
		})
	}
	return own
}

// With a connection kept alive, net/http may send a GET twice.
var web = &http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}

// send makes the library ask the next node.
func (l *library) send(method, user string, window time.Duration) (answer, error) {
	l.turn = (l.turn + 1) % nodes
	url := fmt.Sprintf("http://%s/%s/%d/%.0f", l.addresses[l.turn%len(l.addresses)], l.name, l.turn, window.Seconds())
	request, err := http.NewRequest(method, url, nil)
	if err != nil {
		return answer{}, err
	}
	request.Header.Set("X-User", l.name+"."+user)
	response, err := web.Do(request)
	if err != nil {
		return answer{}, err
	}
	defer response.Body.Close()
	a := answer{allowed: response.StatusCode == http.StatusOK, remaining: response.Header.Get("X-RateLimit-Remaining")}
	if !a.allowed && response.StatusCode != http.StatusTooManyRequests {
		body, _ := io.ReadAll(response.Body)
		return answer{}, fmt.Errorf("%s: %.150q", response.Status, body)
	}
	a.retryAfter, _ = time.ParseDuration(response.Header.Get("Retry-After") + "s")
	return a, nil
}
