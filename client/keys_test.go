package client_test

import (
	"net/url"
	"testing"
	"testing/synctest"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
)

func TestKeysAreListedWithTheirExactBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clientOfNode(t, client.Config{}, perMinute("api", 1, 10))
		want := []client.Key{{"org", "\xff"}, {"a"}, {"b\xfe"}}
		for _, key := range want {
			wantAllowed(t, key, c.Limiter("api").Take(t.Context(), key, 3), 7)
		}
		var got []client.Key
		for cursor, more := "", true; more; more = cursor != "" {
			path := "/v1/keys?limit=api&count=1&cursor=" + url.QueryEscape(cursor)
			page, err := testhttp.Get[bodies.KeyPage](t.Context(), c, path)
			if err != nil || len(page.Keys) != 1 {
				t.Fatalf("page = %+v, %v, want one key", page, err)
			}
			expect.Equal(t, "Used", page.Keys[0].Used, 3)
			page.RestoreKeys()
			got = append(got, page.Keys[0].Key)
			cursor = page.Next
		}
		expect.Equal(t, "keys", got, want)
		_, err := testhttp.Get[bodies.KeyPage](t.Context(), c, "/v1/keys?limit=no")
		wantError(t, "an unknown limit", err, client.ErrUnknownLimit)
	})
}
