package client_test

import (
	"testing"
	"testing/synctest"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestKeysYieldsAllPagesWithExactKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clientOfNode(t, client.Config{}, perMinute("api", 1, 10))
		want := []client.Key{{"org", "\xff"}, {"a"}, {"b\xfe"}}
		for _, key := range want {
			wantAllowed(t, key, c.Limiter("api").Take(t.Context(), key, 3), 7)
		}
		var got []client.Key
		for page, err := range c.Keys(t.Context(), client.KeysQuery{Limit: "api", Count: 1}) {
			if err != nil || len(page.Keys) != 1 {
				t.Fatalf("page = %+v, %v, want one key", page, err)
			}
			expect.Equal(t, "Used", page.Keys[0].Used, 3)
			got = append(got, page.Keys[0].Key)
		}
		expect.Equal(t, "keys", got, want)
		var last error
		for _, err := range c.Keys(t.Context(), client.KeysQuery{Limit: "no"}) {
			last = err
		}
		wantError(t, "an unknown limit", last, client.ErrUnknownLimit)
	})
}
