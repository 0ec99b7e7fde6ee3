package process

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// queryLog runs the jq commands of a guide on the file nodes.log in dir, and returns the objects that each prints.
// Their example of a minute is replaced so that it matches all, because a minute may end during a test.
func queryLog(t *testing.T, dir, guide string) (results [][]map[string]any) {
	t.Helper()
	for _, command := range regexp.MustCompile(`(?ms)^jq .*? nodes\.log$`).FindAllString(repoText(t, guide), -1) {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", strings.ReplaceAll(command, "2027-01-04T14:02", "2"))
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", command, err, out)
		}
		var objects []map[string]any
		for decoder := json.NewDecoder(strings.NewReader(string(out))); decoder.More(); {
			var object map[string]any
			if err := decoder.Decode(&object); err != nil {
				t.Fatalf("%s: %v\n%s", command, err, out)
			}
			objects = append(objects, object)
		}
		results = append(results, objects)
	}
	return results
}

func TestTheGuidesFindEachDeniedKeyInTheLog(t *testing.T) {
	besideOthers(t)
	const others = 300
	s := launch(t, "--http", "127.0.0.1:0", "--limit", "daily=2/h", "--log-denials", "--log-usage")
	s.http, _ = s.waitLog("answering HTTP")["http"].(string)
	s.waitReady()
	useUp := func(key string, denials int) {
		body := fmt.Sprintf(`{"limit":"daily","key":%q,"cost":2}`, key)
		s.expect("POST", "/v1/take", body, http.StatusOK, "")
		for range denials {
			s.expect("POST", "/v1/take", body, http.StatusTooManyRequests, "")
		}
	}
	for i := range others {
		useUp(fmt.Sprint("customer-", i), 2)
	}
	useUp("acme", 5)
	terminate(t, s)
	for i := range others {
		if key := fmt.Sprintf(`"key":"customer-%d"`, i); strings.Count(s.Log(), key) < 2 {
			t.Fatalf("the log lacks the usage or the denials of %s", key)
		}
	}

	if _, err := exec.LookPath("jq"); err != nil {
		t.Skip("the guides' commands need jq")
	}
	dir := t.TempDir()
	writeFile(t, dir, "nodes.log", s.Log())
	onCall := queryLog(t, dir, "docs/how-to/on-call.md")
	why, who := onCall[0], onCall[1]
	expect.Equal(t, "why", fmt.Sprintln(why[0]["key"], why[0]["quota"], why[0]["cause"]), "acme 2/h, burst 2 quota\n")
	expect.Equal(t, "denied keys", len(who), others+1)
	expect.Equal(t, "the most denied", who[0], map[string]any{"limit": "daily", "key": "acme", "requests": 5.0})
	byHour := queryLog(t, dir, "docs/how-to/customer-quotas.md")[0][0]
	expect.Equal(t, "hours with usage", len(byHour), 1)
	for hour, tokens := range byHour {
		expect.Equal(t, "tokens in "+hour, tokens, any(2.0))
	}
}
