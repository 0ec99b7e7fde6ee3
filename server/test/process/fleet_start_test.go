//go:build system

package process

import (
	"flag"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	launchkit "github.com/jatah-io/jatah/internal/testkit/launch"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

var fleetStarts = flag.Int("starts", 0, "start thirty peers together so many times; needs two idle cores")

// Thirty peers overload two cores while they meet, and must not keep themselves overloaded. On a busy machine they
// have too little CPU to settle at all, so the test runs only when it is asked for. Each start takes 30 s:
//
//	go test -count=1 -v -timeout 20m -tags system ./server/test/process -run TestThirtyPeers -starts 20
func TestThirtyPeersThatStartTogetherSettle(t *testing.T) {
	if *fleetStarts == 0 {
		t.Skip("runs with -starts N")
	}
	const settleWithin, thenWatch = 20 * time.Second, 10 * time.Second
	program := buildProgram(t, "examples/service")
	for i := range *fleetStarts {
		t.Run(fmt.Sprint("start ", i+1), func(t *testing.T) {
			began := time.Now()
			peers := startPeersTogether(t, program, 30)
			var last fleetLog
			var settled time.Duration // when the logs last grew, as they do for each lost lease and each tunnel
			for time.Since(began) < settleWithin+thenWatch {
				time.Sleep(250 * time.Millisecond)
				if now := readFleetLog(peers); now != last {
					last, settled = now, time.Since(began)
				}
			}
			cpu, _ := launchkit.CPU(peers) // 0 where the system does not tell
			t.Logf("%d tunnels, %d warnings, settled after %.1f s, %.1f s of CPU",
				last.tunnels, last.warnings, settled.Seconds(), cpu.Seconds())
			expect.InRange(t, "time to settle", settled, 0, settleWithin)
			expect.InRange(t, "tunnels", last.tunnels, 0, len(peers))
			expect.Equal(t, "peers with a cluster and a lease", last.leased, len(peers))
		})
	}
}

// startPeersTogether gives each peer the addresses of all, and waits for none.
func startPeersTogether(t *testing.T, program string, n int) (peers []*proc.Process) {
	addrs := proctest.Addresses(t, 2*n)
	common := append(proctest.WithoutSettings(os.Environ()),
		"JATAH_CLUSTER_JOIN="+strings.Join(addrs[:n], ","), "JATAH_CLUSTER_SECRET="+newSecret())
	for i := range n {
		name := fmt.Sprint("peer", i+1)
		_, port, _ := net.SplitHostPort(addrs[n+i])
		env := append([]string{"JATAH_NODE=" + name, "JATAH_CLUSTER_BIND=" + addrs[i], "PORT=" + port}, common...)
		peers = append(peers, proctest.Start(t, proc.Spec{Name: name, Program: program, Env: env}))
	}
	return peers
}

// fleetLog counts lines in the logs of all peers, and the peers whose log ends in a cluster with a lease.
type fleetLog struct{ lines, tunnels, warnings, leased int }

func readFleetLog(peers []*proc.Process) (sum fleetLog) {
	for _, p := range peers {
		log := p.Log()
		count := func(text string) int { return strings.Count(log, text) }
		sum.lines += count("\n")
		sum.tunnels += count("UDP to a member fails")
		sum.warnings += count(" WARN ") + count(" ERROR ")
		joined := count("started as a peer")+count("joined a cluster") > 0
		if joined && count("this node has no lease") == count("this node has a lease again") {
			sum.leased++
		}
	}
	return sum
}
