package config

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testca"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// reloadingNode is a node alone with its reloader, whose files are in dir.
type reloadingNode struct {
	*Reloader
	t       *testing.T
	dir     string
	logged  *testlog.Log
	signals chan os.Signal
}

func startReloadingNode(t *testing.T, dir string) *reloadingNode {
	t.Helper()
	sources := Read(filepath.Join(dir, "jatah.yaml"), nil, nil)
	cfg, err := sources.Config()
	if err != nil {
		t.Fatal(err)
	}
	logged := &testlog.Log{}
	node := testnode.Start(t, testnode.Config{Logger: logged.Logger(), Limits: testnode.Limits(cfg.Limits)})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(logged)
		}
	})
	return &reloadingNode{NewReloader(node, sources, cfg), t, dir, logged, make(chan os.Signal, 1)}
}

// rejections returns the errors that the log gives for rejected configurations, one in each line.
func (g *reloadingNode) rejections() string {
	var text strings.Builder
	for _, r := range g.logged.Find(slog.LevelError, "why") {
		fmt.Fprintln(&text, r.Attrs["error"])
	}
	return text.String()
}

// needsRestart reports whether a warning's list of settings ends with these, which are separated by spaces.
func (g *reloadingNode) needsRestart(settings string) bool {
	return slices.ContainsFunc(g.logged.Find(slog.LevelWarn, "settings"), func(r testlog.Record) bool {
		return strings.HasSuffix(fmt.Sprint(r.Attrs["settings"]), settings+"]")
	})
}

// running runs the reloader until the test ends.
func (g *reloadingNode) running() {
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	done.Go(func() { g.run(ctx, g.signals) })
	g.t.Cleanup(func() {
		cancel()
		done.Wait()
	})
}

func (g *reloadingNode) file(name string) string { return filepath.Join(g.dir, name) }

// save writes a file in one step.
func (g *reloadingNode) save(name, content string) {
	g.t.Helper()
	if err := os.WriteFile(g.file(name), []byte(content), 0o644); err != nil {
		g.t.Fatal(err)
	}
}

// expect checks the reloads so far, and the configuration in use.
func (g *reloadingNode) expect(what string, applied, rejected uint64, limits ...string) {
	g.t.Helper()
	if a, r := g.outcomes(); a != applied || r != rejected {
		g.t.Errorf("%s: %d reloads applied and %d rejected, want %d and %d", what, a, r, applied, rejected)
	}
	var have []string
	for _, l := range g.node.Limits() {
		have = append(have, l.Name+"="+l.Rate.String())
	}
	expect.Equal(g.t, what+": limits", have, limits)
}

const (
	oneLimit  = "limits:\n  - name: api\n    rate: 5/min\n"
	twoLimits = "limits:\n  - name: api\n    rate: 50/min\n  - name: other\n    rate: 7/min\n"
)

func withReloader(t *testing.T, content string, f func(t *testing.T, g *reloadingNode)) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "jatah.yaml"), []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) { f(t, startReloadingNode(t, dir)) })
}

func TestTheDoctorKnowsWhatAReloadLeftUndone(t *testing.T) {
	withReloader(t, oneLimit, func(t *testing.T, g *reloadingNode) {
		g.running()
		for _, step := range []struct{ file, want string }{
			{"limits: 5", "rejected"}, {oneLimit + "http: 127.0.0.1:1\n", "changes of http"}, {oneLimit, "[]"},
		} {
			g.save("jatah.yaml", step.file)
			time.Sleep(4 * pollInterval)
			d, err := g.node.Inspect().Doctor(t.Context())
			if got := fmt.Sprint(d.Findings); err != nil || !strings.Contains(got, step.want) {
				t.Errorf("%q: got %s, %v, want findings with %q", step.file, got, err, step.want)
			}
		}
	})
}

// A reload that hangs, as on files over a network that does not answer, does not keep the process from ending.
func TestAReloadThatHangsDoesNotKeepTheProcess(t *testing.T) {
	withReloader(t, oneLimit, func(t *testing.T, g *reloadingNode) {
		hangs, free := make(chan struct{}), make(chan struct{})
		g.Parts = append(g.Parts, func(Config) (func(), error) {
			close(hangs)
			<-free
			return nil, errors.New("too late")
		})
		stop := g.Start(t.Context(), g.signals)
		g.signals <- syscall.SIGHUP
		<-hangs
		stop()
		close(free)
		expect.Equal(t, "warnings", g.logged.Count(slog.LevelWarn), 1)
	})
}

// A save in several steps is one reload, of the last of them.
func TestASaveInSeveralStepsIsOneReload(t *testing.T) {
	withReloader(t, oneLimit, func(t *testing.T, g *reloadingNode) {
		g.running()
		time.Sleep(time.Second + time.Millisecond) // no step of the test coincides with a poll
		g.expect("nothing has changed", 0, 0, "api=5/min")
		for _, step := range []string{
			"", "limits:\n  - name: api\n    rate: 50/m", "limits:\n  - name: ap", twoLimits,
		} {
			g.save("jatah.yaml", step)
			time.Sleep(pollInterval * 9 / 10)
		}
		time.Sleep(time.Minute)
		g.expect("a save in four steps", 1, 0, "api=50/min", "other=7/min")
		n := g.logged.Count(slog.LevelInfo, "why=the files changed", "added=[other]", "changed=[api]", "limits=2")
		if n != 1 {
			t.Errorf("the log tells of it %d times", n)
		}
		for range 20 {
			g.save("jatah.yaml", twoLimits) // the same again
			g.save("jatah.yaml.swp", "x")
			time.Sleep(130 * time.Millisecond)
		}
		time.Sleep(time.Minute)
		g.expect("nothing but noise", 1, 0, "api=50/min", "other=7/min")
	})
}

func TestAChangeIsFoundWithinTwoPolls(t *testing.T) {
	withReloader(t, oneLimit, func(t *testing.T, g *reloadingNode) {
		g.running()
		g.save("jatah.yaml", twoLimits)
		time.Sleep(2 * pollInterval)
		synctest.Wait()
		g.expect("after two polls", 1, 0, "api=50/min", "other=7/min")
	})
}

// A file may be missing for a moment. If it stays missing, the reload is rejected once. The file is read when it is
// back.
func TestAFileThatIsMissing(t *testing.T) {
	withReloader(t, oneLimit, func(t *testing.T, g *reloadingNode) {
		g.running()
		time.Sleep(time.Second + time.Millisecond) // no step of the test coincides with a poll
		remove := func() {
			if err := os.Remove(g.file("jatah.yaml")); err != nil {
				t.Fatal(err)
			}
		}
		remove()
		time.Sleep(pollInterval * 9 / 10)
		g.save("jatah.yaml", oneLimit)
		time.Sleep(time.Minute)
		g.expect("deleted and made anew", 0, 0, "api=5/min")
		remove()
		time.Sleep(time.Minute)
		g.expect("deleted", 0, 1, "api=5/min")
		if !expect.InOrder(g.rejections(), g.file("jatah.yaml")) {
			t.Error("the log does not name the missing file")
		}
		g.save("jatah.yaml", oneLimit)
		time.Sleep(time.Minute)
		g.expect("back", 1, 1, "api=5/min")
	})
}

func TestSIGHUPReloadsWhateverHasChanged(t *testing.T) {
	scale.SkipIfQuick(t)
	withReloader(t, oneLimit, func(t *testing.T, g *reloadingNode) {
		g.running()
		time.Sleep(time.Second + time.Millisecond) // no step of the test coincides with a poll
		g.signals <- os.Interrupt
		synctest.Wait()
		g.expect("nothing has changed", 1, 0, "api=5/min")
		g.save("jatah.yaml", twoLimits)
		g.signals <- os.Interrupt
		synctest.Wait()
		g.expect("at once", 2, 0, "api=50/min", "other=7/min")
		// A signal also works while the node waits for the files. The sender must know that the files are complete.
		g.save("jatah.yaml", oneLimit)
		time.Sleep(pollInterval * 11 / 10)
		g.signals <- os.Interrupt
		synctest.Wait()
		g.expect("between two polls", 3, 0, "api=5/min")
		time.Sleep(time.Minute)
		g.expect("which ends with nothing to do", 3, 0, "api=5/min")
		// Files that change without end are taken as they are, and signals are still heard.
		for i := range 200 {
			g.save("new", strings.ReplaceAll(twoLimits, "7/min", fmt.Sprintf("%d/min", 100+i)))
			if err := os.Rename(g.file("new"), g.file("jatah.yaml")); err != nil { // nobody may find half of it
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(time.Minute)
		applied, _ := g.outcomes()
		if applied < 5 || applied > 7 {
			t.Errorf("got %d reloads of a file that changed for 20 seconds, want 5 to 7", applied)
		}
		g.expect("in the end", applied, 0, "api=50/min", "other=299/min")
	})
}

// Whatever is wrong with a new configuration, nothing of it counts, and the log has the place.
func TestARejectedConfigurationChangesNothing(t *testing.T) {
	const start = "limits:\n  - {name: jobs, algorithm: concurrency, max: 2}\n"
	for _, c := range []struct {
		name, content string
		want          []string
	}{
		{"a bad value after good ones", twoLimits + "  - name: bad\n    rate: abc\n",
			[]string{`jatah.yaml:7:11: limits[2].rate: `}},
		{"two errors", "limits:\n  - name: api\n    rate: 5\n  - name: b\n    rte: 5/s\n",
			[]string{`jatah.yaml:3:11: limits[0].rate: `, `jatah.yaml:5:5: limits[1].rte: `}},
		{"an unknown parent", twoLimits + "    parent: apo\n", []string{`jatah.yaml:4:5: limits.other.parent: `}},
		{"nothing at all", "", []string{`jatah.yaml:1:1: ... empty`}},
		{"a field of the node", "htp: x\n" + twoLimits, []string{`jatah.yaml:1:1: htp: `}},
		{"permits that become tokens", twoLimits + "  - name: jobs\n    rate: 5/s\n",
			[]string{`jatah.yaml:6:5: limits.jobs: ... concurrency`}},
		{"many errors", "limits:\n" + strings.Repeat("  - {name: a, rate: 5}\n", maxLogged+7), append(slices.Repeat(
			[]string{"limits[0].rate: "}, maxLogged), "7 more ... jatah check")},
		{"a directory that is not there", twoLimits + "limits_dir: none\n", []string{`jatah.yaml:6:13: limits_dir: `}},
	} {
		t.Run(c.name, func(t *testing.T) {
			withReloader(t, start, func(t *testing.T, g *reloadingNode) {
				defined := g.node.Limits()
				g.save("jatah.yaml", c.content)
				g.reload("a test", g.last.Reread())
				expect.Equal(t, "limits", g.node.Limits(), defined)
				g.expect("a bad file", 0, 1, "jobs="+defined[0].Rate.String())
				expect.Equal(t, "successful", g.successful(), false)
				for _, want := range c.want {
					if !expect.InOrder(g.rejections(), want) {
						t.Errorf("the log does not say %s", want)
					}
				}
				expect.Equal(t, "logged errors", g.logged.Count(slog.LevelError), len(c.want))
				g.save("jatah.yaml", start+"  - {name: api, rate: 1/s}\n")
				g.reload("a test", g.last.Reread())
				var events []string
				for _, e := range g.node.Inspect().Events(0) {
					if strings.HasPrefix(e.Kind, "reload") {
						events = append(events, e.Kind+": "+e.Text)
					}
				}
				want := regexp.MustCompile(`^reload rejected: .*\nreload: .*a test.*added: api.*$`)
				if !want.MatchString(strings.Join(events, "\n")) {
					t.Errorf("got the events %q, want %s", events, want)
				}
				if len(g.node.Limits()) != 2 || !g.successful() {
					t.Errorf("a good file after the bad one is not taken: %+v", g.node.Limits())
				}
			})
		})
	}
}

func TestSettingsThatNeedARestartAreNamed(t *testing.T) {
	withReloader(t, "http: 127.0.0.1:1\n"+oneLimit, func(t *testing.T, g *reloadingNode) {
		g.save("jatah.yaml", "http: 127.0.0.1:2\ncluster: {grace: 5s, bind: 127.0.0.1:0}\n"+twoLimits)
		g.reload("a test", g.last.Reread())
		g.expect("the limits count", 1, 0, "api=50/min", "other=7/min")
		if g.logged.Count(slog.LevelWarn, "settings=[http cluster.bind cluster.grace]") != 1 {
			t.Error("the log does not name them")
		}
		warned := g.logged.Count(slog.LevelWarn)
		g.save("jatah.yaml", "http: 127.0.0.1:1\n"+twoLimits)
		g.reload("a test", g.last.Reread())
		if g.logged.Count(slog.LevelWarn) != warned {
			t.Error("it is warned of settings that are again what they were")
		}
	})
}

// Parts are asked before anything changes, and change while the limits of both configurations are there.
func TestPartsChangeWithTheLimits(t *testing.T) {
	withReloader(t, oneLimit+"  - {name: old, rate: 1/s}\n", func(t *testing.T, g *reloadingNode) {
		reject, present := errors.New("the rules are wrong"), ""
		verdict := reject
		g.Parts = []ReloadPart{func(next Config) (func(), error) {
			if len(next.Limits) != 2 {
				t.Errorf("the part sees %+v", next.Limits)
			}
			return func() {
				for _, l := range g.node.Limits() {
					present += l.Name + " "
				}
			}, verdict
		}}
		g.save("jatah.yaml", twoLimits)
		g.reload("a test", g.last.Reread())
		g.expect("a part rejects", 0, 1, "api=5/min", "old=1/s")
		if present != "" || !expect.InOrder(g.rejections(), reject.Error()) {
			t.Errorf("a part that rejected has changed: %q", present)
		}
		verdict = nil
		g.reload("a test", g.last.Reread())
		g.expect("a part agrees", 1, 1, "api=50/min", "other=7/min")
		expect.Equal(t, "limits when the part changed", present, "api old other ")
	})
}

// A removed limit does not block the reload, even if it would not fit under its changed parent.
func TestALimitThatGoesDoesNotStandInTheWay(t *testing.T) {
	chain := func(n int) (text string) {
		for i := range n {
			text += fmt.Sprintf("  - {name: c%d, rate: 1/s, parent: c%d}\n", i, i+1)
		}
		return "limits:\n" + text + fmt.Sprintf("  - {name: c%d, rate: 1/s}\n", n)
	}
	withReloader(t, chain(1)+"  - {name: leaf, rate: 1/s, parent: c0}\n", func(t *testing.T, g *reloadingNode) {
		g.save("jatah.yaml", chain(8))
		g.reload("a test", g.last.Reread())
		if applied, _ := g.outcomes(); applied != 1 || len(g.node.Limits()) != 9 {
			t.Errorf("%d applied, with the limits %+v", applied, g.node.Limits())
		}
	})
}

func (g *reloadingNode) outcomes() (applied, rejected uint64) {
	s := testnode.Internal(g.node).Inspect().FullStats().Reloads
	return s.Applied, s.Rejected
}

func (g *reloadingNode) successful() bool {
	return !testnode.Internal(g.node).Inspect().FullStats().Reloads.Failing
}

// The rules of a file suit the ports of that file. The ports that are open may need stricter ones.
func TestAReloadDoesNotLoosenAPortThatStaysOpen(t *testing.T) {
	scale.SkipIfQuick(t)
	const (
		public, local = "http: 0.0.0.0:1\n", "http: 127.0.0.1:1\n"
		tokens, open  = "tokens_file: tokens\n", "insecure_admin: true\n"
		exposed       = public + "insecure_http: true\n"
		anyClient     = "tls: {cert_file: n1.pem, key_file: n1-key.pem}\n"
		knownClients  = "tls: {cert_file: n1.pem, key_file: n1-key.pem, client_ca_file: ca.pem}\n"
		otherClients  = "tls: {cert_file: n1.pem, key_file: n1-key.pem, client_ca_file: n1.pem}\n"
		edge          = "edge: {rules: []}\n"
		fewProxies    = edge + "trusted_proxies: [10.0.0.0/8]\n"
		allProxies    = edge + "trusted_proxies: [10.1.0.0/16, 192.0.0.0/8]\n"
	)
	for _, c := range []struct{ name, before, after, want, held string }{
		{"to loopback", public + tokens, local + open, "tokens", "tokens_file insecure_admin"},
		{"to loopback, never with tokens", exposed, local + open, "", "insecure_admin"},
		{"from loopback", local, exposed, "", "insecure_http"},
		{"to certificates", public + tokens, public + knownClients + open, "tokens", "tokens_file insecure_admin"},
		{"without certificates", public + knownClients, local + anyClient, "certificate", "http tls"},
		{"without TLS", public + knownClients, exposed, "certificate", "tls insecure_http"},
		{"without Envoy", local + tokens + "envoy: {bind: 127.0.0.1:2}\n", local, "tokens", "tokens_file"},
		{"more proxies", exposed + fewProxies, local + allProxies, "10.0.0.0/8", "trusted_proxies"},
		{"fewer proxies", exposed + allProxies, local + edge + "trusted_proxies: [10.1.2.3]\n", "10.1.2.3/32", "http"},
		{"the first edge", exposed + "trusted_proxies: 1\n", local + fewProxies, "", "trusted_proxies"},
		{"another authority", public + knownClients, local + otherClients, "certificate", "http tls"},
		{"stricter", public + open, local + tokens, "tokens", "http"},
		{"the same port", public + tokens, public + open, "insecure", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			a := testca.New(t, t.TempDir(), "ca.pem")
			a.Sign("n1", time.Now().Add(time.Hour))
			files := &reloadingNode{t: t, dir: a.Dir}
			files.save("tokens", "tokens: [{name: ops, role: admin, token: 0123456789abcdef0123456789}]\n")
			files.save("jatah.yaml", c.before+oneLimit)
			g := startReloadingNode(t, a.Dir)
			var got string
			g.Parts = []ReloadPart{func(next Config) (func(), error) { return func() { got = rulesOf(next) }, nil }}
			g.save("jatah.yaml", c.after+twoLimits)
			for range 2 { // the second reload must not take the first one's ports for open
				g.reload("a test", g.last.Reread())
				expect.Equal(t, "access rules", got, c.want)
			}
			g.expect("the limits change all the same", 2, 0, "api=50/min", "other=7/min")
			if c.held != "" && !g.needsRestart(c.held) {
				t.Errorf("the log does not name %s", c.held)
			}
		})
	}
}

// rulesOf names the access rules of a configuration.
func rulesOf(cfg Config) string {
	var names []string
	access := cfg.Access()
	if access.Tokens != nil {
		names = append(names, "tokens")
	}
	if access.Insecure || access.InsecureAdmin {
		names = append(names, "insecure")
	}
	if access.RequireCertificate {
		names = append(names, "certificate")
	}
	for _, proxy := range cfg.TrustedNetworks() {
		names = append(names, proxy.String())
	}
	return strings.Join(names, " ")
}

// The role read sees the events, but must not see the files.
func TestARejectedReloadQuotesNoFileInItsEvent(t *testing.T) {
	withReloader(t, oneLimit, func(t *testing.T, g *reloadingNode) {
		g.save("jatah.yaml", oneLimit+"hunter2: pasted into the wrong window\n")
		g.reload("a test", g.last.Reread())
		g.expect("an unknown field", 0, 1, "api=5/min")
		for _, e := range g.node.Inspect().Events(0) {
			if strings.Contains(e.Text, "hunter2") {
				t.Errorf("the event says %q", e.Text)
			}
		}
	})
}
