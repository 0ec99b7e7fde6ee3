package redisport

import (
	"bytes"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"strconv"
	"strings"

	"github.com/jatah-io/jatah/internal/testkit/launch"
)

const client = "redis-benchmark"

// measurement is the result of one turn.
type measurement struct {
	rate     float64 // calls a second
	p99, cpu float64 // µs
}

// measure gives a row one turn.
func measure(ctx context.Context, r *row, calls int) (measurement, error) {
	calls = (calls/r.pipeline + 1) * r.pipeline
	command := "-r 100000 " + r.command
	host, port, _ := net.SplitHostPort(r.target.addr)
	args := fmt.Sprintf("-h %s -p %s -c %d -P %d -n %d --csv %s", host, port, r.connections, r.pipeline, calls, command)
	before, errBefore := launch.CPU(r.target.group.Procs)
	rate, p99, err := runClient(ctx, strings.Fields(args))
	after, errAfter := launch.CPU(r.target.group.Procs)
	cpu := float64((after - before).Microseconds()) / float64(calls)
	return measurement{rate, p99, cpu}, errors.Join(err, errBefore, errAfter)
}

// runClient returns calls a second, and the p99 in µs. The client fails if the server answers with an error.
func runClient(ctx context.Context, args []string) (rate, p99 float64, err error) {
	out, err := exec.CommandContext(ctx, client, args...).CombinedOutput()
	if err != nil {
		return 0, 0, fmt.Errorf("%s: %w: %s", client, err, out)
	}
	table, err := csv.NewReader(bytes.NewReader(out)).ReadAll()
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
