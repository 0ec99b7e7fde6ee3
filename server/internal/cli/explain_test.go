package cli

import (
	"fmt"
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
	})
}
