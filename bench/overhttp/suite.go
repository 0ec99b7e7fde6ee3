package overhttp

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/jatah-io/jatah/bench/internal/servers"
	"github.com/jatah-io/jatah/bench/report"
	"github.com/jatah-io/jatah/internal/testkit/proc"
)

const doc = `One process answers requests with one decision, and requests with 100 decisions.
The peer "bare net/http" decides nothing, and sends a copy of the node's answer. It shows what net/http can do here.

wrk runs with one thread and 32 connections, which takes processor time from all servers alike. This program calls over
gRPC, with 32 callers on one connection, so the numbers for gRPC are those of another client.
Requests use 1000 keys in turn, and the limit never denies. Processor time is that of the server, for one request.`

// Suite is the suite of decisions over HTTP.
func Suite() report.Suite {
	return report.Suite{
		Name: "http", Doc: doc, Baseline: bareName, Modules: []string{"github.com/gubernator-io/gubernator/v2"},
		Run: run, Check: check,
	}
}

const (
	oursName = "jatah"
	bareName = "bare net/http"

	takeCase  = "take"
	batchCase = "batch of 100"
	timeCase  = ", processor time"
	batchSize = 100
	keys      = 1000
)

// check fails if a take costs far more processor time than the bare handler. Processor time is steadier than throughput
// on a busy machine. The goal is 0.7 of the bare handler's throughput.
func check(s report.Set) []error {
	const most = 4
	ours, ok := s.Median("http", takeCase+timeCase, "µs", oursName)
	bare, have := s.Median("http", takeCase+timeCase, "µs", bareName)
	if !ok || !have {
		return []error{errors.New("http: not measured beside the bare handler")}
	}
	if ours > most*bare {
		return []error{
			fmt.Errorf("http: a take costs the node %.1f µs of processor time, "+
				"more than %d times what it costs a bare handler, %.1f µs", ours, most, bare),
		}
	}
	return nil
}

// target is one way to call one server.
type target struct {
	caseName, name, note string
	decisions            int // of one request
	measure              func(ctx context.Context, length time.Duration) (measurement, error)
}

func run(ctx context.Context, o report.Options, emit func(report.Sample)) (err error) {
	if _, err := exec.LookPath(wrkProgram); err != nil {
		if o.Short {
			o.Log("left out, because wrk is not in PATH")
			return nil
		}
		return fmt.Errorf("overhttp: %w; install it, on Debian with apt-get install wrk", err)
	}
	rounds := max(o.Rounds, 1)
	length := 4 * time.Second
	if o.Short {
		rounds = 1
		length = time.Second
	}
	var running []*proc.Process
	defer func() { err = errors.Join(err, proc.StopAll(running)) }()
	ts, err := start(ctx, o, &running)
	if err != nil {
		return err
	}
	for _, t := range ts { // warms up the connections, the heap and the keys of each server
		if _, err := t.measure(ctx, time.Second); err != nil {
			return err
		}
	}
	for round := range rounds {
		o.Log("round %d of %d", round+1, rounds)
		for _, t := range report.Alternate(ts, round) {
			m, err := t.measure(ctx, length)
			if err != nil {
				return err
			}
			t.emit(m, emit)
		}
	}
	return nil
}

func (t target) emit(m measurement, emit func(report.Sample)) {
	micros := func(d time.Duration) []float64 { return []float64{report.Micros(d)} }
	emit(report.Sample{
		Case: t.caseName, Peer: t.name, Unit: "decisions/s",
		Values: []float64{m.perSecond * float64(t.decisions)}, Note: t.note,
	})
	emit(report.Sample{Case: t.caseName + ", p50", Peer: t.name, Unit: "µs", Values: micros(m.p50)})
	emit(report.Sample{Case: t.caseName + ", p99", Peer: t.name, Unit: "µs", Values: micros(m.p99)})
	emit(report.Sample{Case: t.caseName + timeCase, Peer: t.name, Unit: "µs", Values: micros(m.cpu)})
}

// start starts all servers, adds them to running and returns how to measure them.
func start(ctx context.Context, o report.Options, running *[]*proc.Process) ([]target, error) {
	o.Log("starting the servers")
	program, err := servers.BuildNode(ctx, o.Dir)
	if err != nil {
		return nil, err
	}
	node, err := servers.Nodes(ctx, o.Dir, program, 1, nil, "api=1000000000/s,burst=1000000000")
	if err != nil {
		return nil, err
	}
	*running = append(*running, node.Procs...)
	var g *servers.Group
	if o.Gubernator != nil {
		if program, err = servers.BuildHere(ctx, o.Dir, servers.GubernatorPackage); err != nil {
			return nil, err
		}
		if g, err = servers.Gubernator(ctx, o.Dir, program, 1); err != nil {
			return nil, err
		}
		*running = append(*running, g.Procs...)
	}
	if program, err = servers.BuildHere(ctx, o.Dir, "github.com/jatah-io/jatah/bench/cmd/bare"); err != nil {
		return nil, err
	}
	var ts []target
	for _, c := range []struct {
		name string
		size int
	}{{takeCase, 1}, {batchCase, batchSize}} {
		ours := questions(c.size, keys)
		reply, err := ours.sample(ctx, node.HTTP[0])
		if err != nil {
			return nil, err
		}
		bare, addr, err := startBare(ctx, o.Dir, program, reply)
		if err != nil {
			return nil, err
		}
		*running = append(*running, bare)
		more, err := caseTargets(ctx, o, c.name, g, []endpoint{
			{bareName, "the answer of the node", addr, bare, ours},
			{oursName, "jatah serve, alone; " + ours.path, node.HTTP[0], node.Procs[0], ours},
		})
		if err != nil {
			return nil, err
		}
		ts = append(ts, more...)
	}
	return ts, nil
}

// endpoint is a server that wrk calls, with the requests for it.
type endpoint struct {
	name, note, addr string
	process          *proc.Process
	load             workload
}

// caseTargets returns the targets of one case: the endpoints, and then gubernator unless g is nil.
func caseTargets(
	ctx context.Context, o report.Options, name string, g *servers.Group, endpoints []endpoint,
) ([]target, error) {
	size := endpoints[0].load.size
	if g != nil {
		load := gubernatorQuestions(size, keys)
		if _, err := load.sample(ctx, g.HTTP[0]); err != nil {
			return nil, err
		}
		endpoints = append(endpoints, endpoint{"gubernator HTTP", "its gateway; " + g.Note, g.HTTP[0], g.Procs[0], load})
	}
	var ts []target
	for _, e := range endpoints {
		file, err := writeScript(o.Dir, fmt.Sprintf("%s-%d", filepath.Base(e.load.path), size), e.load.path, e.load.bodies)
		if err != nil {
			return nil, err
		}
		measure := func(ctx context.Context, length time.Duration) (measurement, error) {
			return runWrk(ctx, file, e.addr, e.process, length)
		}
		ts = append(ts, target{name, e.name, e.note, size, measure})
	}
	if g == nil {
		return ts, nil
	}
	rpc, err := newRPC(o.Gubernator, g.GRPC[0], g.Procs[0], size, keys)
	if err != nil {
		return nil, err
	}
	note := "called by this program instead of wrk; " + g.Note
	return append(ts, target{name, "gubernator gRPC", note, size, rpc.measure}), nil
}

// startBare runs the bare handler with a reply.
func startBare(ctx context.Context, dir, program string, reply []byte) (*proc.Process, string, error) {
	addrs, err := proc.Addresses(1)
	if err != nil {
		return nil, "", err
	}
	file := filepath.Join(dir, fmt.Sprintf("reply-%d", len(reply)))
	if err := os.WriteFile(file, reply, 0o600); err != nil {
		return nil, "", fmt.Errorf("overhttp: %w", err)
	}
	p, err := proc.Start(ctx, proc.Spec{
		Program: program, Args: []string{"-listen", addrs[0], "-reply", file}, Dir: dir,
		Ready: proc.HTTPReady("http://" + addrs[0]),
	})
	return p, addrs[0], err
}
