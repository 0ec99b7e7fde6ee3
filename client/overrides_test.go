package client_test

import (
	"errors"
	"testing"

	"github.com/jatah-io/jatah/client"
)

func TestAListedOverrideCanBeSetAgainAndRemoved(t *testing.T) {
	c := cluster(t, client.Config{}, perMinute("api", 10, 10))
	for _, o := range []client.Override{
		{Key: "acme"}, {Key: key("acme", "bob")}, {Prefix: "acme"}, {Prefix: key("acme")},
	} {
		o.Block = true
		o.For = "1h"
		if err := c.SetOverride(t.Context(), "api", o); err != nil {
			t.Fatalf("%+v: %v", o, err)
		}
	}
	d := c.Limiter("api").Take(t.Context(), key("acme", "eve"), 1)
	if d.Err != nil || !d.Blocked {
		t.Errorf("%+v", d)
	}
	page, err := c.Overrides(t.Context(), "api", "")
	if err != nil || len(page.Overrides) != 4 {
		t.Fatalf("%+v, %v", page, err)
	}
	for _, o := range page.Overrides {
		if !o.Block || o.Until.IsZero() {
			t.Errorf("%+v", o)
		}
		if err := c.SetOverride(t.Context(), "api", o); err != nil {
			t.Errorf("%+v: %v", o, err)
		}
		if err := c.RemoveOverride(t.Context(), "api", o); err != nil {
			t.Errorf("%+v: %v", o, err)
		}
		if err := c.RemoveOverride(t.Context(), "api", o); !errors.Is(err, client.ErrUnknownOverride) {
			t.Errorf("%+v: %v", o, err)
		}
	}
	if err := c.SetOverride(t.Context(), "api", client.Override{Key: "\xff", Block: true}); err == nil {
		t.Error("a key that is not UTF-8 has blocked another key")
	}
}

func TestAnOldETagChangesNoLimit(t *testing.T) {
	c := cluster(t, client.Config{})
	if err := c.Publish(t.Context(), client.Limit{Name: "api", Rate: "1/s"}); err != nil {
		t.Fatal(err)
	}
	l, err := c.Limiter("api").Limit(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	l.Rate = "2/s"
	if err := c.Publish(t.Context(), l); err != nil {
		t.Fatal(err)
	}
	if err := c.Publish(t.Context(), l); !errors.Is(err, client.ErrChanged) {
		t.Error(err)
	}
}
