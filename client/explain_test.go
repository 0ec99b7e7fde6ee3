package client_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/jatah-io/jatah/client"
)

func TestExplain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t, client.Config{}, perMinute("api", 1, 10))
		key := client.Key{"org", "a&b"}
		if err := c.Limiter("api").Take(t.Context(), key, 10).Err; err != nil {
			t.Fatal(err)
		}
		all, err := c.Explain(t.Context(), key, "")
		if err != nil || len(all.Explanations) != 1 || !all.Explanations[0].InUse {
			t.Errorf("%+v, %v", all, err)
		}
		if _, err := c.Explain(t.Context(), key, "no"); !errors.Is(err, client.ErrUnknownLimit) {
			t.Error(err)
		}
	})
}
