//go:build system

package process

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	launchkit "github.com/jatah-io/jatah/internal/testkit/launch"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

// visitorQuota is the daily count of the limit "visitors", so nothing refills during a test.
const visitorQuota = 10

// Two replicas of examples/production run behind a real proxy, which has the example's configuration. Each visitor
// connects from a loopback address of its own, and the proxy connects from 127.0.0.1.
func TestTheProductionExampleBehindAProxy(t *testing.T) {
	besideOthers(t)
	program := buildProgram(t, "examples/production")
	for _, name := range []string{"nginx", "haproxy"} {
		for _, trusted := range []string{"127.0.0.1", "1"} {
			t.Run(name+" trusted as "+trusted, func(t *testing.T) {
				needTool(t, name)
				replicas := startExampleReplicas(t, program, trusted)
				site := startExampleProxy(t, name, replicas)

				for i := range 3 * visitorQuota {
					expect.Equal(t, "a new visitor", site.visit(fmt.Sprint("127.0.1.", i+1), "/"), "200 OK")
				}
				const forger = "127.0.2.1"
				expect.Equal(t, "forged requests that passed", site.forge(t, forger), visitorQuota)
				expect.Equal(t, "the forger's health check", site.visit(forger, "/healthz"), "200 OK")
				for _, r := range replicas {
					if r.admitted() == 0 {
						t.Errorf("%s got no request, so the test shows nothing about a shared limit", r.http)
					}
				}

				stopLoad := site.load(t)
				for _, r := range replicas {
					expect.Is(t, "exit", r.process.Stop(), nil)
					expect.Is(t, "exit status", r.process.Err(), nil)
					r.start(t)
					r.awaitReady(t)
					wait(t, "the proxy using the new replica", func() bool { return r.admitted() >= 50 })
				}
				t.Logf("%d requests during the restart", stopLoad())
				expect.Equal(t, "forged requests that passed after the restart", site.forge(t, forger), 0)
			})
		}
	}
}

// An exampleReplica is a process of examples/production.
type exampleReplica struct {
	http, admin string
	spec        proc.Spec
	process     *proc.Process
}

func startExampleReplicas(t *testing.T, program, trusted string) (replicas []*exampleReplica) {
	limits := writeFile(t, t.TempDir(), "limits.yaml",
		fmt.Sprintf("limits: [{name: visitors, rate: %d/day}]", visitorQuota))
	peers := proctest.Addresses(t, 2)
	for i, bind := range peers {
		addrs := proctest.Addresses(t, 2)
		r := &exampleReplica{http: addrs[0], admin: addrs[1], spec: proc.Spec{
			Program: program,
			Args:    []string{"-http", addrs[0], "-admin", addrs[1], "-limits", limits},
			Env: []string{
				fmt.Sprint("JATAH_NODE=web-", i), "JATAH_CLUSTER_BIND=" + bind,
				"JATAH_CLUSTER_JOIN=" + strings.Join(peers, ","), "JATAH_TRUSTED_PROXIES=" + trusted,
				"JATAH_CLUSTER_FORWARD_TIMEOUT=20s", // so that a slow machine causes no decision by fallback
			},
		}}
		r.start(t)
		replicas = append(replicas, r)
	}
	for _, r := range replicas {
		r.awaitReady(t)
	}
	return replicas
}

func (r *exampleReplica) start(t *testing.T) { r.process = proctest.Start(t, r.spec) }

func (r *exampleReplica) awaitReady(t *testing.T) {
	for _, url := range []string{r.admin + "/readyz", r.http + "/healthz"} {
		if err := r.process.WaitReady(t.Context(), proc.HTTPReady("http://"+url)); err != nil {
			t.Fatal(err)
		}
	}
}

// admitted returns how many requests of visitors the replica has admitted, or 0 if its admin port does not answer.
func (r *exampleReplica) admitted() int {
	var stats struct {
		Rules []struct {
			Rule     string
			Admitted int
		}
	}
	_ = launchkit.GetJSON(context.Background(), "http://"+r.admin+"/v1/rules", &stats)
	for _, rule := range stats.Rules {
		if rule.Rule == "visitors" {
			return rule.Admitted
		}
	}
	return 0
}

// An exampleSite is the address of the proxy in front of the replicas.
type exampleSite string

func startExampleProxy(t *testing.T, name string, replicas []*exampleReplica) exampleSite {
	dir, addr := t.TempDir(), proctest.Addresses(t, 1)[0]
	local := strings.NewReplacer("10.0.0.1:8090", replicas[0].http, "10.0.0.2:8090", replicas[1].http,
		"bind :80", "bind "+addr, "listen 80", "listen "+addr, "events {}", "daemon off; pid pid; events {}",
		"http {", "http { access_log off; client_body_temp_path b; proxy_temp_path p; fastcgi_temp_path f; "+
			"uwsgi_temp_path u; scgi_temp_path s;")
	localCopy := func(file string) string {
		return writeFile(t, dir, file, local.Replace(repoText(t, "examples/production/"+file)))
	}
	args := []string{"-db", "-f", localCopy("haproxy.cfg")}
	if name == "nginx" {
		args = []string{"-e", "stderr", "-p", dir, "-c", localCopy("nginx.conf")}
	}
	running := proctest.Start(t, proc.Spec{
		Program: needTool(t, name), Args: args, Ready: proc.HTTPReady("http://" + addr + "/healthz"),
	})
	t.Cleanup(func() {
		running.Stop()
		syscall.Kill(-running.PID(), syscall.SIGKILL) // workers that are left in its group
	})
	return exampleSite(addr)
}

// visit sends a request from a loopback address, and returns the status line or the error.
func (s exampleSite) visit(from, path string, forwardedFor ...string) string {
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	client := http.Client{
		Timeout: patience, Transport: &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true},
	}
	r, err := http.NewRequest(http.MethodGet, "http://"+string(s)+path, http.NoBody)
	if err != nil {
		return err.Error()
	}
	r.Header["X-Forwarded-For"] = forwardedFor
	resp, err := client.Do(r)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		return err.Error()
	}
	return resp.Status
}

// forge sends requests that each claim another address, in several ways, and returns how many have passed.
func (s exampleSite) forge(t *testing.T, from string) (passed int) {
	for i := range 100 {
		claim := fmt.Sprint("203.0.113.", i)
		forms := [][]string{{claim}, {claim + ", 127.0.0.1"}, {claim, claim}, {claim + ","}}
		switch status := s.visit(from, "/", forms[i%len(forms)]...); status {
		case "200 OK":
			passed++
		case "429 Too Many Requests":
		default:
			t.Errorf("forged request %d: %s", i, status)
		}
	}
	return passed
}

// load sends concurrent requests, all of which must pass, because each visitor stays within its limit. stop ends the
// load, and returns the number of requests.
func (s exampleSite) load(t *testing.T) (stop func() int64) {
	ctx, cancel := context.WithCancel(t.Context())
	var sent atomic.Int64
	var callers sync.WaitGroup
	for range 8 {
		callers.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
				visitor := sent.Add(1) / (visitorQuota / 2)
				from := fmt.Sprintf("127.%d.%d.1", 1+visitor/256, visitor%256)
				if status := s.visit(from, "/"); status != "200 OK" {
					t.Errorf("%s during the restart: %s", from, status)
					return
				}
			}
		})
	}
	t.Cleanup(callers.Wait)
	return func() int64 {
		cancel()
		callers.Wait()
		return sent.Load()
	}
}
