package redisport

import (
	"bytes"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"github.com/jatah-io/jatah/bench/internal/servers"
	"net"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
)

const client = "redis-benchmark"

// measurement is the result of one turn.
type measurement struct {
	rate     float64 // calls a second
	p99, cpu float64 // µs
}

// measure runs one client for each port of a row's target, all at once.
func measure(ctx context.Context, r *row, calls int) (measurement, error) {
	ports := r.target.addrs
	each := (calls/len(ports)/r.pipeline + 1) * r.pipeline
	rates := make([]float64, len(ports))
	tails := make([]float64, len(ports))
	errs := make([]error, len(ports))
	before, errBefore := servers.CPU(r.target.group.Procs)
	var clients sync.WaitGroup
	command := "-r 100000 " + strings.ReplaceAll(r.command, "{tag}", "")
	if r.target.cluster {
		command = "--cluster -r 6 " + r.command // each call gets one of 16384 tags, which makes 98 304 keys
	}
	for i, addr := range ports {
		host, number, _ := net.SplitHostPort(addr)
		args := fmt.Sprintf("-h %s -p %s -c %d -P %d -n %d --csv %s", host, number,
			(r.connections+i)/len(ports), r.pipeline, each, command)
		clients.Go(func() { rates[i], tails[i], errs[i] = runClient(ctx, strings.Fields(args)) })
	}
	clients.Wait()
	after, errAfter := servers.CPU(r.target.group.Procs)
	return measurement{
		rate: slices.Min(rates) * float64(len(ports)), // the turn lasts until the slowest client is done
		p99:  slices.Max(tails),
		cpu:  float64((after - before).Microseconds()) / float64(each*len(ports)),
	}, errors.Join(append(errs, errBefore, errAfter)...)
}

// runClient returns calls a second, and the p99 in µs. The client fails if the server answers with an error.
func runClient(ctx context.Context, args []string) (rate, p99 float64, err error) {
	out, err := exec.CommandContext(ctx, client, args...).CombinedOutput()
	if err != nil {
		return 0, 0, fmt.Errorf("%s: %w: %s", client, err, out)
	}
	start := max(0, bytes.Index(out, []byte(`"test"`))) // a cluster client lists the nodes first
	table, err := csv.NewReader(bytes.NewReader(out[start:])).ReadAll()
	if err != nil || len(table) != 2 || !knownHeader(table[0]) {
		return 0, 0, fmt.Errorf("%s printed an unknown table: %s", client, out)
	}
	rate, errRate := strconv.ParseFloat(table[1][1], 64)
	millis, errTail := strconv.ParseFloat(table[1][6], 64)
	return rate, millis * 1000, errors.Join(errRate, errTail)
}

// knownHeader reports whether a table of redis-benchmark has the rate and the p99 in the expected columns.
func knownHeader(columns []string) bool {
	return len(columns) >= 7 && columns[1] == "rps" && columns[6] == "p99_latency_ms"
}
