package redis

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestDoctorListsEachUnsupportedCommand(t *testing.T) {
	inCluster(t, 3, Config{}, func(r *ports) {
		for node := range 3 {
			r.dial(node).send("CLIENT CAPA redirect", "SENTINEL MASTERS", "SUBSCRIBE __Booksleeve_MasterChanged",
				"GET", "SET k v EX never", "SET k ifeq EX 1")
		}
		expectProblems(r)
		for node := range 3 {
			r.dial(node).send("watch k", "MULTI", "WATCH k", "EXEC")
		}
		r.dial(0).send("CLIENT PAUSE 1", "CLIENT TRACKING ON", "SUBSCRIBE news", "SET k v IFEQ w",
			"EVAL return(redis.call('sadd',KEYS[1],1)) 1 k",
			"MULTI", "EVAL redis.pcall('sadd',KEYS[1],1);redis.pcall('set',KEYS[1],1,'ifeq',2) 1 k", "EXEC")
		r.dial(0).send("EVAL for--[[]]i=1,(1e5)do--[[]]end 0", // needs a second run with more steps, and succeeds
			"EVAL repeat--[[]]until(false) 0", "EVAL return(('x'):rep(2e6)) 0")
		expectProblems(r, `"WATCH". Failed calls: 6.`, `"SADD". Failed calls: 2.`,
			"The Redis port stopped scripts that exceeded its bounds. Failed calls: 2.", `"SET IFEQ". Failed calls: 2.`,
			`"CLIENT PAUSE". Failed calls: 1.`, `"CLIENT TRACKING". Failed calls: 1.`, `"SUBSCRIBE". Failed calls: 1.`)
		var total uint64
		for node := range 3 {
			total += r.server(node).snapshot().UnsupportedCalls
		}
		if total != 15 {
			t.Errorf("the metric counts %d calls, want 15", total)
		}
	})
}

// expectProblems compares the doctor's problems with the Redis port, without their common beginning.
func expectProblems(r *ports, want ...string) {
	r.t.Helper()
	time.Sleep(2 * time.Second) // a node repeats its last report for a second
	diagnosis, err := r.server(1).node.Inspect().Doctor(r.t.Context())
	var got []string
	for _, f := range diagnosis.Findings {
		if f.Check == "redis" && !f.Note {
			got = append(got, strings.TrimPrefix(f.Problem, "The Redis port does not support "))
		}
	}
	if err != nil || !slices.Equal(got, want) {
		r.t.Errorf("got %q, %v; want %q", got, err, want)
	}
}
