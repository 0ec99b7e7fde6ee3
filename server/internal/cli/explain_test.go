package cli

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/lib/keys"
	"github.com/jatah-io/jatah/middleware"
)

func TestExplainTakesALimitBeforeAKeyThatIsUnknownOtherwise(t *testing.T) {
	withRule(t, middleware.ByIP, func(t *testing.T, api *jatah.Limiter, _ fmt.Stringer) {
		for _, key := range []string{"ada", "bob", jatah.Key("api", "bob"), keys.Digest("abc")} {
			api.Take(t.Context(), key, 1)
		}
		for args, want := range map[string]string{
			"api ada":             `limit api, key "ada"`,
			"api ada --json":      `"spent":1`,
			"api abc --hash":      `key "ba7816bf`,
			"api bob":             `limit api, key ["api" "bob"]`,
			"api eve":             "limit api, key \"eve\"\n  The next request passes.",
			"acme ada":            "No node has usage",
			"api ada --limit api": "No node has usage",
		} {
			wantPrinted(t, true, strings.Fields("explain "+args), want)
		}
		node := httpClient.Transport.(handlerTransport).Handler
		httpClient = &http.Client{Transport: handlerTransport{http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.Contains(r.URL.String(), "secret") {
				t.Errorf("--hash has sent the credential: %s", r.URL)
			}
			node.ServeHTTP(w, r)
		})}}
		for _, args := range []string{"api secret --hash", "secret /a --hash", "api secret --hash=2"} {
			wantPrinted(t, true, strings.Fields("explain "+args))
		}
	})
}
