package client_test

import (
	"errors"
	"reflect"
	"testing"
	"testing/synctest"

	"github.com/jatah-io/jatah/client"
)

func TestKeysYieldsAllPagesWithExactKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t, client.Config{}, perMinute("api", 1, 10))
		want := []client.Key{{"org", "\xff"}, {"a"}, {"b\xfe"}}
		for _, key := range want {
			if err := c.Limiter("api").Take(t.Context(), key, 3).Err; err != nil {
				t.Fatal(err)
			}
		}
		var got []client.Key
		for page, err := range c.Keys(t.Context(), client.KeysQuery{Limit: "api", Count: 1}) {
			if err != nil || len(page.Keys) != 1 || page.Keys[0].Used != 3 {
				t.Fatal(page, err)
			}
			got = append(got, page.Keys[0].Key)
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got %q", got)
		}
		var last error
		for _, err := range c.Keys(t.Context(), client.KeysQuery{Limit: "no"}) {
			last = err
		}
		if !errors.Is(last, client.ErrUnknownLimit) {
			t.Error(last)
		}
	})
}
