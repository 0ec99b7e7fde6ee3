package cli

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/internal/lib/keys"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

func TestNoCommandStoresOrPrintsACredential(t *testing.T) {
	hexadecimal := strings.Repeat("9f3c", 16)
	for secret, inUse := range map[string]bool{"sk_live_idle": false, "sk_live_busy": true, hexadecimal: true} {
		withRule(t, byAPIKey, func(t *testing.T, api *jatah.Limiter, log fmt.Stringer) {
			if inUse {
				api.Take(t.Context(), keys.Digest(secret), 7)
			}
			const hashed = "hash their keys"
			for _, c := range []struct {
				command, file, want string
				succeeds            bool
			}{
				{"import api", "key,used\nKEY,5\n", "line 2: ", false},
				{"import api", "key,used,plain,key_query\nKEY,5,no,\n", hashed, false},
				{"import api", "key,used\nKEY,5\nKEY,6\n", "also on line 2", false},
				{"import api", "key,used\nb'KEY',5\n", "respelled", false},
				{"import api", "key,used,key_query\nKEY,5,key=KEY2\n", "differ", false},
				{"override import", "title\nlimit,key,rate\napi,KEY,9/day\n", "line 3: ", false},
				{"override import", "limit,key,rate\napi,KEY,fast\napi,KEY,9/day\n", "line 3: it contradicts line 2", false},
				{"override import", `[{"limit": "gone", "key": "KEY", "block": true}]`, "entry 1: ", false},
				{"override import --dry-run", "limit,key,block\napi,KEY,true\n", "", false},
				{"block api KEY", "", hashed, false},
				{"override api KEY 9/day", "", hashed, false},
				{"unblock api KEY", "", "no such", false},
				{"explain KEY", "", "No node has usage", true},
				{"explain api KEY", "", "add --hash", true},
				{"explain KEY --limit api", "", "limit api, the given key", true},
				{"reset api KEY", "", keys.Digest(secret), true},
				{"keys api --csv", "", "", true},
				{"override list", "", "no overrides", true},
			} {
				args := strings.Fields(strings.ReplaceAll(c.command, "KEY", secret))
				if c.file != "" {
					args = append(args, tempFile(t, strings.ReplaceAll(c.file, "KEY", secret)))
				}
				if got := wantPrinted(t, c.succeeds, args, c.want) + log.String(); strings.Contains(got, secret) {
					t.Fatalf("jatah %s %q: the key is in the output or the log: %s", c.command, c.file, got)
				}
			}
			expect.Equal(t, "the reset has refilled the digest", api.Take(t.Context(), keys.Digest(secret), 7).OK, true)
		})
	}
}

func TestAnImportOfUsageAcceptsTheKeysThatAreNoCredentials(t *testing.T) {
	withRule(t, byAPIKey, func(t *testing.T, api *jatah.Limiter, log fmt.Stringer) {
		api.Take(t.Context(), "busy", 1)
		wantPrinted(t, true, strings.Fields("override api contract 7/day --plain"))
		const export = "key,plan,used,remaining,burst,"
		for key, file := range map[string]string{
			keys.Digest("idle"): "key,used\nKEY,5\n",
			"busy":              "key,used\nKEY,5\n",
			"contract":          "key,used\nKEY,5\n",
			"192.0.2.1":         "key,used\nKEY,5\n",
			"column":            "key,used,plain\nKEY,5,true\n",
			"newest":            export + "reset_at,key_query,request_quota\nKEY,,5,2,7,,key=KEY,\n",
			"older":             export + "reset_at,key_query\nKEY,,5,2,7,,key=KEY\n",
			"billed":            export + "reset_at,billing_day,key_query\nKEY,,5,2,7,,1,key=KEY\n",
			"oldest":            export + "reset_after_ms,key_query\nKEY,,5,2,7,5000,key=KEY\n",
		} {
			wantPrinted(t, true, []string{"import", "api", tempFile(t, strings.ReplaceAll(file, "KEY", key))}, "1 raised")
			expect.Equal(t, "left for "+key, api.Take(t.Context(), key, 1).Remaining, 1)
		}
		wantPrinted(t, true, strings.Fields("reset api busy"), `the key "busy" is full`)
		expect.Equal(t, "the reset of an account is logged", strings.Contains(log.String(), "busy"), true)
		expect.Equal(t, "and has refilled it", api.Take(t.Context(), "busy", 7).OK, true)
		wantPrinted(t, true, strings.Fields("reset api idle-account"))
	})
}

// The rules are those of an instance, and the rows are enough for batches.
func TestAServerImportsNoCredentialThatItsInstancesHash(t *testing.T) {
	scale.SkipIfQuick(t)
	rows := func(head, format string) string {
		for i := range 3 * importWorkers {
			head += fmt.Sprintf(format, i)
		}
		return tempFile(t, head)
	}
	synctest.Test(t, func(t *testing.T) {
		limit := jatah.Limit{Name: "api", Rate: jatah.PerDay(7)}
		fleet := testnode.StartFleet(t, scale.FirstSeed(), 1, 1, []jatah.Limit{limit})
		api := fleet.Node(2).MustDefine(limit)
		middleware.Limit(api, byAPIKey)
		t.Cleanup(func() { httpClient = nil })
		handler := httpapi.New(fleet.Node(1), httpapi.Config{Access: httpapi.Access{InsecureAdmin: true}})
		httpClient = &http.Client{Transport: handlerTransport{handler}}
		wantPrinted(t, false, []string{"import", "api", rows("key,used\n", "secret%d,5\n")}, "0 raised", "hash their keys")
		wantPrinted(t, true, []string{"import", "api", rows("key_query,used\n", "key=account%d,5\n")}, "192 raised")
		wantPrinted(t, true, []string{"import", "api", rows("key,used\n", "%064x,5\n")}, "192 raised")
		listed := wantPrinted(t, true, []string{"keys", "api"})
		expect.Equal(t, "a credential is listed", strings.Contains(listed, "secret"), false)
	})
}
