package client_test

import (
	"testing"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestAListedOverrideCanBeSetAgainAndRemoved(t *testing.T) {
	c := clientOfNode(t, client.Config{}, perMinute("api", 10, 10))
	for _, o := range []client.Override{
		{Key: "acme"}, {Key: key("acme", "bob")}, {Prefix: "acme"}, {Prefix: key("acme")},
	} {
		o.Block = true
		o.For = "1h"
		wantError(t, o, c.SetOverride(t.Context(), "api", o), nil)
	}
	d := c.Limiter("api").Take(t.Context(), key("acme", "eve"), 1)
	if d.Err != nil || !d.Blocked {
		t.Errorf("Take = %+v, want it blocked", d)
	}
	all, err := c.Overrides(t.Context(), "api")
	if err != nil || len(all) != 4 {
		t.Fatalf("Overrides = %+v, %v, want 4", all, err)
	}
	for _, o := range all {
		if !o.Block || o.Until.IsZero() {
			t.Errorf("got %+v, want a block with an end", o)
		}
		wantError(t, o, c.SetOverride(t.Context(), "api", o), nil)
		wantError(t, o, c.RemoveOverride(t.Context(), "api", o), nil)
		wantError(t, o, c.RemoveOverride(t.Context(), "api", o), client.ErrUnknownOverride)
	}
	if err := c.SetOverride(t.Context(), "api", client.Override{Key: "\xff", Block: true}); err == nil {
		t.Error("a key that is not UTF-8 has blocked another key")
	}
}

func TestAnOldETagChangesNoLimit(t *testing.T) {
	c := clientOfNode(t, client.Config{})
	if err := c.Publish(t.Context(), client.Limit{Name: "api", Rate: "1/s"}); err != nil {
		t.Fatal(err)
	}
	l, err := c.Limiter("api").Limit(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	l.Rate = "2/s"
	wantError(t, "the current ETag", c.Publish(t.Context(), l), nil)
	wantError(t, "an old ETag", c.Publish(t.Context(), l), client.ErrChanged)
}

func TestOverridesReadsAllPages(t *testing.T) {
	s := scripted(says(200, `{"overrides":[{"key":"a"}],"next":"c1"}`), says(200, `{"overrides":[{"key":"b"}]}`))
	all, err := clientOf(t, client.Config{}, s).Overrides(t.Context(), "api")
	wantError(t, "Overrides", err, nil)
	expect.Equal(t, "overrides", all, []client.Override{{Key: "a"}, {Key: "b"}})
	expect.Equal(t, "second request", s.requests()[1].uri, "/v1/overrides?cursor=c1&limit=api")
}
