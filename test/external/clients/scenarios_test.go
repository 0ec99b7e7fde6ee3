//go:build unix

package clients

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
	"github.com/jatah-io/jatah/internal/testkit/testca"
)

var packages = flag.Bool("packages", false, "run TestScenarios, which needs the tools of .ci/run")

// A scenario runs with all clients at once.
type scenario struct {
	name string
	run  func(*scene)
	// only names the drivers whose language can express the scenario. The default is all.
	only []string
	// unreleased means that the servers of the last release lack what the scenario needs.
	unreleased bool
	// fault happens when all clients have called scene.startFault.
	fault func(*testing.T, *cluster)
}

var (
	dynamic    = []string{"python-sync", "python-async", "node"} // in Go, the compiler finds these mistakes
	eventLoops = []string{"python-async", "node"}
	cheapTasks = []string{"go", "python-async", "node"} // thousands of callers need no threads
	halfClose  = dynamic                                // net/http cannot close one direction of a connection
)

// The scenarios share one cluster, so those that damage it come last.
var scenarios = []scenario{
	// calls_test.go
	{name: "every call", run: everyCall},
	{name: "refunds of takes", run: refundsOfTakes},
	{name: "refund in dry run", run: refundInDryRun},
	{name: "refund under a parent", run: refundUnderParent},
	{name: "bad input", run: badInput},
	{name: "unknown options", run: unknownOptions, only: dynamic},
	{name: "token and TLS", run: tokenAndTLS},
	{name: "slow charge over TLS", run: slowChargeOverTLS},
	{name: "burst", run: burst},
	{name: "bad caller in a batch", run: badCaller},
	{name: "cancelled waiters", run: cancelledWaiters},
	{name: "busy event loop", run: busyEventLoop, only: eventLoops},
	{name: "host's network", run: hostNetwork},
	{name: "CommonJS", run: commonJS, only: []string{"node"}},

	// permits_test.go
	{name: "permits", run: permits},
	{name: "failed waits for permits", run: failedPermitWaits, unreleased: true},
	{name: "waits for permits over TLS", run: permitWaitsOverTLS, unreleased: true},
	{name: "permits in turn", run: permitsInTurn, unreleased: true},
	{name: "renewed permit", run: renewedPermit},
	{name: "lost permit", run: lostPermit, unreleased: true},
	{name: "forgotten permit", run: forgottenPermit, unreleased: true},
	{name: "late grant", run: lateGrant, unreleased: true},
	{name: "grant after a cancellation", run: grantAfterCancellation, only: halfClose, unreleased: true},
	{name: "interrupted waits", run: interruptedWaits, unreleased: true},
	{name: "waits without a node", run: waitsWithoutANode},
	{name: "pause", run: pause, unreleased: true},

	// batched_test.go
	{name: "concurrent calls", run: concurrentCalls},
	{name: "failing batches", run: failingBatches},

	// streams_test.go
	{name: "streams", run: streams},
	{name: "dropped upgrade", run: droppedUpgrade},

	// fields_test.go
	{name: "every field", run: everyField},

	// cutoff_test.go
	{name: "empty share", run: emptyShare},
	{name: "cut-off servers", run: cutOffServers},
	{name: "cut off behind a balancer", run: cutOffBehindBalancer},

	// middleware_test.go
	{name: "responses", run: sameResponses},
	{name: "page of an impossible cost", run: pageOfAnImpossibleCost},
	{name: "address keys", run: addressKeys},
	{name: "values and functions", run: valuesAndFunctions},
	{name: "missing key", run: missingKey},
	{name: "long keys", run: longKeys},
	{name: "function throws", run: functionThrows},
	{name: "wrong type", run: wrongType, only: dynamic},
	{name: "plans", run: plans},
	{name: "quota", run: quota},
	{name: "paths", run: paths},
	{name: "odd path elements", run: oddElements},
	{name: "two limits", run: twoLimits},
	{name: "remembered denials", run: rememberedDenials},
	{name: "hang-up", run: hangUp},

	// preflights_test.go
	{name: "preflights", run: preflights},
	{name: "forged preflights", run: forgedPreflights},
	{name: "paid preflight", run: paidPreflight},
	{name: "a customer's preflights", run: customersPreflights},

	// settings_test.go
	{name: "hidden visitors", run: hiddenVisitors},
	{name: "address option", run: addressOption, only: []string{"go", "python-sync", "python-async"}},
	{name: "credentials", run: credentials},

	// hosts_test.go
	{name: "blocked visitor hangs up", run: blockedVisitorHangsUp},
	{name: "unix socket", run: unixSocket, only: []string{"go", "python-async", "node"}}, // Django's server has none
	{name: "WebSockets", run: webSockets, only: []string{"go", "python-async"}},          // WSGI and Express have none
	{name: "bundles", run: bundles, only: []string{"node"}},
	{name: "fake timers", run: fakeTimers, only: []string{"node"}},

	// outages_test.go
	{name: "lost response", run: lostResponse},
	{name: "no owner", run: noOwner},
	{name: "all nodes down", run: allDown},
	{name: "skipped in an outage", run: skippedInOutage},
	{name: "one late decision", run: oneLateDecision},
	{name: "full queue", run: fullQueue, only: cheapTasks},

	// fallback_test.go
	{name: "first server back", run: firstServerBack},
	{name: "one probe", run: oneProbe},
	{name: "idle after an outage", run: idleAfterOutage},
	{name: "wrong address", run: wrongAddress},
	{name: "wrong certificate or protocol", run: mismatch},
	{name: "busy thread pool", run: busyThreadPool, only: eventLoops},

	// learned_test.go
	{name: "only node fails", run: onlyNodeFails},
	{name: "forced failures", run: forcedFailures},

	// outages_test.go, with faults
	{name: "rolling restart", run: rollingRestart, fault: restartEach},
	{name: "restart while idle", run: restartWhileIdle, fault: restartEach},
	{name: "stalled node", run: stalledNode, fault: stallFirst},
	{name: "kill -9", run: killedNode, fault: killFirst},
}

// Limits that are counted exactly refill too slowly for the duration of a test to matter.
const limits = `limits:
- {name: api, rate: 100/day, mode: strict, plans: {pro: {rate: 200/day}, suspended: {rate: 0/day}}}
- {name: web, rate: 2/day, mode: strict, plans: {pro: {rate: 4/day}}}
- {name: planless, rate: 2/day, mode: strict}
- {name: paid, rate: 2/day, mode: strict, plans: {pro: {rate: 20/day}}}
- {name: burst, rate: 1/day, burst: 300, mode: strict}
- {name: large, rate: 1/day, burst: 10000, mode: strict}
- {name: priced, rate: 100/day, mode: strict, costs: {"/export": 20, "/free/*": 0, "/health": 0}}
- {name: monthly, rate: 10/month, algorithm: fixed_window, calendar: month, mode: strict}
- {name: slow, rate: 1/s, burst: 1}
- {name: fast, rate: 10/s, burst: 1}
- {name: site, rate: 10/s, burst: 1}
- {name: child, rate: 100/s, parent: site}
- {name: trial, rate: 10/day, mode: strict, dry_run: true}
- {name: total, rate: 1/day, burst: 1000, mode: strict}
- {name: trial-child, rate: 10/day, mode: strict, dry_run: true, parent: total}
- {name: local, rate: 300/day, mode: split}
- {name: jobs, algorithm: concurrency, max: 1, ttl: 1h, fallback: wait, plans: {pro: {max: 2}}}
- {name: brief, algorithm: concurrency, max: 1, ttl: 3s, fallback: wait}
- {name: lasting, algorithm: concurrency, max: 1, ttl: 15s, fallback: wait}
`

const token = "0123456789abcdef0123456789abcdef"

func TestScenarios(t *testing.T) {
	if !*packages {
		t.Skip("needs -packages")
	}
	playAll(t, buildNode(t), scenarios, nil)
}

// A relayFunc returns the addresses at which clients reach the nodes.
type relayFunc func(t *testing.T, nodes []string) []string

// playAll plays scenarios against nodes of a program. relay may be nil.
func playAll(t *testing.T, program string, scenarios []scenario, relay relayFunc) {
	ca := testca.New(t, t.TempDir(), "ca.pem")
	ca.Sign("node", time.Now().Add(time.Hour))
	file := func(name, content string) string {
		path := filepath.Join(ca.Dir, name)
		check(t, os.WriteFile(path, []byte(content), 0o600))
		return path
	}
	secure, caFile := proctest.Addresses(t, 1)[0], filepath.Join(ca.Dir, "ca.pem")
	drivers := startDrivers(t, caFile)
	probe, err := client.New(client.Config{Addrs: []string{"https://" + secure}, CAFile: caFile})
	check(t, err)
	file("tokens", "tokens: [{name: web, role: take, token: "+token+"}]")
	config := file("secure.yaml", limits+"tokens_file: tokens\ntls: {cert_file: node.pem, key_file: node-key.pem}")
	args := []string{"serve", "--http", secure, "--config", config}
	proctest.Start(t, proc.Spec{Program: program, Ready: probe.Ready, Args: args})
	c := startCluster(t, program, "--config", file("jatah.yaml", limits))
	addrs := c.http
	if relay != nil {
		addrs = relay(t, c.http)
	}

	for _, scenario := range scenarios {
		t.Run(scenario.name, func(t *testing.T) {
			scenario.play(t, drivers, scene{cluster: c, addrs: addrs, secure: "https://" + secure, caFile: caFile})
		})
	}
}

// play runs the scenario with each driver, in a copy of shared.
func (sc scenario) play(t *testing.T, drivers []*driver, shared scene) {
	shared.cluster.waitForAll(t)
	var ready, done sync.WaitGroup
	defer done.Wait()
	shared.faultDone = make(chan struct{})
	defer close(shared.faultDone)
	for _, d := range drivers {
		if sc.only != nil && !slices.Contains(sc.only, d.name) {
			continue
		}
		ready.Add(1)
		done.Go(func() {
			s := shared
			s.driver, s.startFault = d, sync.OnceFunc(ready.Done)
			defer s.startFault() // a client that fails early must not hold up the others
			t.Run(d.name, func(t *testing.T) {
				s.T = t
				s.connect(op{Addrs: s.addrs})
				sc.run(&s)
			})
		})
	}
	if sc.fault != nil {
		ready.Wait()
		sc.fault(t, shared.cluster)
	}
}
