//go:build system

package process

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// inventKeys takes a token of one new key after another until none fits, and returns how many did.
func (s *server) inventKeys(limit string, keyBytes int) (stored int) {
	takes := make([]string, 500)
	for first := 0; first < 3_000_000; first += len(takes) {
		for i := range takes {
			takes[i] = fmt.Sprintf(`{"limit":%q,"key":"%0*d"}`, limit, keyBytes, first+i)
		}
		answer := s.expect("POST", "/v1/batch", `{"takes":[`+strings.Join(takes, ",")+`]}`, http.StatusOK, "")
		allowed := strings.Count(answer, `"allowed":true`)
		if allowed == 0 {
			return stored
		}
		stored += allowed
	}
	s.t.Fatal("the server takes keys without end")
	return 0
}

// The container has 1.25 × max_memory + 150 MiB, as the guide to deployment says, or else the default shrinks. A test
// cannot make a cgroup, so the server learns of a small container by GOMEMLIMIT, which is 40 MiB lower.
func TestAFloodedServerRunsAndRestartsInItsContainer(t *testing.T) {
	needProcesses(t) // alone: a server reads and writes hundreds of megabytes
	program := buildProgram(t, "cmd/jatah")
	for name, c := range map[string]struct {
		args                           []string
		keyBytes, leastKeys, container int
		goMemLimit                     string
	}{
		"defaults and UUIDs":     {nil, 36, 1 << 20, 710, ""},
		"defaults and long keys": {nil, 1000, 350_000, 710, ""},
		"256 MiB and digests":    {[]string{"--max-memory", "256MiB"}, 64, 1_900_000, 470, ""},
		"a small container":      {nil, 64, 300_000, 128, "88MiB"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("GOMEMLIMIT", c.goMemLimit)
			args := slices.Concat([]string{"serve", "--log-format", "json", "--http", "127.0.0.1:0",
				"--state-dir", t.TempDir(), "--limit", "flooded=1/day", "--limit", "other=100/min"}, c.args)
			for _, run := range []string{"first", "second"} {
				s := launchCommand(t, program, args...)
				s.http, _ = s.waitLog("answering HTTP")["http"].(string)
				s.waitReady()
				if run == "first" {
					expect.InRange(t, "keys that fit", s.inventKeys("flooded", c.keyBytes), c.leastKeys, 2*c.leastKeys)
				}
				s.expect("POST", "/v1/take", fmt.Sprintf(`{"limit":"other","key":%q}`, run), http.StatusOK, "")
				s.expect("POST", "/v1/take", fmt.Sprintf(`{"limit":"flooded","key":"%0*d"}`, c.keyBytes, 7),
					http.StatusTooManyRequests, "")
				expect.InRange(t, "MiB in the "+run+" run", peakOf(t, s), 1, c.container)
				terminate(t, s)
			}
		})
	}
}
