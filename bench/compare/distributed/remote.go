package distributed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/jatah-io/jatah/bench/compare/report"
)

const remoteDoc = `This suite compares one Jatah server with one Redis, and three servers with a Redis that has a
replica, because both then keep each key twice. All calls use the loopback interface, without TLS or a disk. Under
"known", 20,000 users take turns under 100/min. Under "new", each request has a new user under 5/day. The Go client
sends its takes on streams, and those of new users straight to their owners.

Each caller calls again as soon as it has an answer. The peers take short turns, and a ratio compares two turns of one
round. CPU time is that of the callers and the servers together, until the servers have sent their deltas and backups.
Failures, denials and decisions of a fallback do not count.

For the latency of one caller, this program is pinned to one core and the servers to another. Otherwise the latency
depends most on where the kernel happens to put them.

The application is a net/http server in this process, whose handler does nothing but ask the limiter. Its callers are
connections. The time of a request includes HTTP on both sides, which the row without a limiter shows.`

const (
	cheaper        = "decisions per CPU second ÷ INCREX"
	slower         = "median latency ÷ INCREX"
	applicationCPU = "CPU µs per request of an application"
	remoteTurn     = 300 * time.Millisecond
	remoteCallers  = 64
)

// Remote is the suite of servers that are called over the network.
func Remote() report.Suite {
	return report.Suite{
		Name: "servers", Doc: remoteDoc, Run: runRemote, Check: checkRemote,
		Modules: append(modules[:2:2], "github.com/redis/rueidis"),
		Summary: report.Summary{
			Conditions: "One Jatah server against one Redis, and three against a Redis with a replica, under 100/min. The " +
				"figures are decisions per CPU second of callers and servers together, as a multiple of `INCREX`. The " +
				"last column is the median latency, where lower is better.",
			Peers: []string{rueidisPeer, redisRate, clientPeer, middlewarePeer, httpPeer, forwardAuthPeer},
			Columns: []report.Column{
				{Label: "1 server, 64 callers", Case: remoteCase(1, "known", 64), Unit: cheaper},
				{Label: "12 callers", Case: remoteCase(1, "known", 12), Unit: cheaper},
				{Label: "3 servers, 64 callers", Case: remoteCase(3, "known", 64), Unit: cheaper},
				{Label: "12 callers", Case: remoteCase(3, "known", 12), Unit: cheaper},
				{Label: "64 callers, new keys", Case: remoteCase(3, "new", 64), Unit: cheaper},
				{Label: "latency, 1 caller", Case: remoteCase(3, "known", 1), Unit: slower},
			},
		},
	}
}

func remoteCase(servers int, limit string, callers int) string {
	return fmt.Sprintf("servers=%d %s callers=%d", servers, limit, callers)
}

// checkRemote fails if the client is no cheaper than redis_rate, which means that it has lost its streams.
func checkRemote(set report.Set) []error {
	name := remoteCase(3, "known", remoteCallers)
	ours, measured := set.Median(name, cheaper, clientPeer)
	if theirs, _ := set.Median(name, cheaper, redisRate); measured && ours <= theirs {
		return []error{fmt.Errorf("the client makes %.2f times the decisions of redis_rate, want more than 1", ours/theirs)}
	}
	return nil
}

func runRemote(ctx context.Context, o report.Options, emit func(report.Sample)) error {
	for _, servers := range []int{1, 3} {
		if err := runRemoteOn(ctx, servers, o, emit); err != nil {
			return err
		}
	}
	return nil
}

func runRemoteOn(ctx context.Context, servers int, o report.Options, emit func(report.Sample)) (err error) {
	var all cleanup
	defer func() { err = errors.Join(err, all.run()) }()
	peers, err := startRemotePeers(ctx, o.Dir, servers, &all)
	if errors.Is(err, exec.ErrNotFound) && o.Short {
		o.Log("the suite is left out: %v", err)
		return nil
	} else if err != nil {
		return err
	}
	if o.Short {
		o.Rounds = 1
	}
	for round := range o.Rounds {
		o.Log("round %d of %d", round+1, o.Rounds)
		known := knownUsers(round)
		for _, w := range []*workload{known, newUsers} {
			for _, callers := range []int{remoteCallers, 12} {
				if err := peers.compareCPU(ctx, w, callers, round, emit); err != nil {
					return err
				}
			}
		}
		if err := peers.compareApplications(ctx, known, emit); err != nil {
			return err
		}
	}
	defer func() {
		_ = pin(ctx, "0-1023", os.Getpid()) // fails only where pinning has failed too
		sleep(ctx, 2*time.Second)           // as below
	}()
	if err := cmp.Or(pin(ctx, "0", os.Getpid()), pin(ctx, "1", peers.pids()...)); err != nil {
		o.Log("the latency is left out: %v", err)
		return nil
	}
	sleep(ctx, 2*time.Second) // Go's runtime adapts GOMAXPROCS once a second
	for round := range o.Rounds {
		for _, w := range []*workload{knownUsers(o.Rounds), newUsers} {
			if err := peers.compareLatency(ctx, w, round, emit); err != nil {
				return err
			}
		}
	}
	return nil
}

// inTurns measures each target after a warm-up, and returns the figures in the order of the targets. Every second round
// goes backwards, so that a change of the machine's speed favours no peer.
func inTurns(ctx context.Context, targets []target, callers, round int, figure func(target) (float64, error),
) ([]float64, error) {
	figures, turns := make([]float64, len(targets)), slices.All(targets)
	if round%2 == 1 {
		turns = slices.Backward(targets)
	}
	for i, t := range turns {
		_, errWarm := t.load(ctx, callers, remoteTurn/3)
		value, err := figure(t)
		if err := cmp.Or(errWarm, err); err != nil {
			return nil, err
		}
		figures[i] = value
	}
	return figures, nil
}

// cpuPerDecision measures one turn, in µs.
func (t target) cpuPerDecision(ctx context.Context, callers int) (float64, error) {
	sum, err := t.load(ctx, callers, remoteTurn)
	return report.Micros(sum.cpu) / float64(sum.decisions), err
}

// compareCPU compares the targets with the first.
func (p *remotePeers) compareCPU(ctx context.Context, w *workload, callers, round int, emit func(report.Sample)) error {
	ts := p.targets(w)
	cpu, err := inTurns(ctx, ts, callers, round, func(t target) (float64, error) { return t.cpuPerDecision(ctx, callers) })
	name := remoteCase(len(p.jatah.Procs), w.limit, callers)
	for i, own := range cpu {
		emit(report.Sample{Case: name, Peer: ts[i].name, Note: ts[i].note, Unit: cheaper, Value: cpu[0] / own})
		emit(report.Sample{Case: name, Peer: ts[i].name, Unit: "CPU µs per decision", Value: own})
	}
	return err
}

// compareLatency compares the targets with the first, for one caller.
func (p *remotePeers) compareLatency(ctx context.Context, w *workload, round int, emit func(report.Sample)) error {
	ts := p.targets(w)
	medians, err := inTurns(ctx, ts, 1, round, func(t target) (float64, error) {
		latency := hdrhistogram.New(1, int64(time.Hour), 3)
		_, err := t.timed(latency).load(ctx, 1, remoteTurn)
		return report.Micros(time.Duration(latency.ValueAtPercentile(50))), err
	})
	name := remoteCase(len(p.jatah.Procs), w.limit, 1)
	for i, own := range medians {
		emit(report.Sample{Case: name, Peer: ts[i].name, Unit: slower, Value: own / medians[0]})
		emit(report.Sample{Case: name, Peer: ts[i].name, Unit: "median latency in µs", Value: own})
	}
	return err
}

// pin confines all threads of the processes to a list of cores.
func pin(ctx context.Context, cores string, pids ...int) error {
	for _, pid := range pids {
		if out, err := exec.CommandContext(ctx, "taskset", "-apc", cores, strconv.Itoa(pid)).CombinedOutput(); err != nil {
			return fmt.Errorf("taskset: %w: %s", err, out)
		}
	}
	return nil
}
