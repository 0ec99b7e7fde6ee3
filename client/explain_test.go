package client_test

import (
	"testing"
	"testing/synctest"

	"github.com/jatah-io/jatah/client"
)

func TestExplain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clientOfNode(t, client.Config{}, perMinute("api", 1, 10))
		key := client.Key{"org", "a&b"}
		wantAllowed(t, "Take", c.Limiter("api").Take(t.Context(), key, 10), 0)
		all, err := c.Explain(t.Context(), key, "")
		if len(all.Explanations) != 1 || !all.Explanations[0].InUse {
			t.Errorf("Explain = %+v, %v, want one key in use", all, err)
		}
		_, err = c.Explain(t.Context(), key, "no")
		wantError(t, "an unknown limit", err, client.ErrUnknownLimit)
	})
}
