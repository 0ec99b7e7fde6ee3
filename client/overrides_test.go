package client_test

import (
	"errors"
	"testing"

	"github.com/jatah-io/jatah/client"
)

func TestAListedOverrideCanBeSetAgainAndRemoved(t *testing.T) {
	c := cluster(t, client.Config{}, perMinute("api", 10, 10))
	for _, o := range []client.LiveOverride{
		{Key: "acme"}, {Key: key("acme", "bob")}, {Prefix: "acme"}, {Prefix: key("acme")},
	} {
		o.Limit = "api"
		o.Block = true
		o.For = "1h"
		if set, err := c.SetOverride(t.Context(), o); err != nil || set.Replaced != nil || set.Override.Until.IsZero() {
			t.Fatalf("%+v: %+v, %v", o, set, err)
		}
	}
	d, err := c.Take(t.Context(), client.Request{Limit: "api", Key: key("acme", "eve"), Cost: 1})
	if err != nil || !d.Blocked {
		t.Errorf("%+v, %v", d, err)
	}
	page, err := c.Overrides(t.Context(), "api", "")
	if err != nil || len(page.Overrides) != 4 {
		t.Fatalf("%+v, %v", page, err)
	}
	for _, o := range page.Overrides {
		if set, err := c.SetOverride(t.Context(), o); err != nil || set.Replaced == nil {
			t.Errorf("%+v: %+v, %v", o, set, err)
		}
		if removed, err := c.RemoveOverride(t.Context(), o); err != nil || !removed.Block {
			t.Errorf("%+v: %+v, %v", o, removed, err)
		}
		if _, err := c.RemoveOverride(t.Context(), o); !errors.Is(err, client.ErrUnknownOverride) {
			t.Errorf("%+v: %v", o, err)
		}
	}
	if _, err := c.SetOverride(t.Context(), client.LiveOverride{Limit: "api", Key: "\xff", Block: true}); err == nil {
		t.Error("a key that is not UTF-8 has blocked another key")
	}
}

func TestAnOldTagChangesNoLimit(t *testing.T) {
	c := cluster(t, client.Config{})
	first, err := c.PutLimitIf(t.Context(), client.Limit{Name: "api", Rate: "1/s"}, "")
	if err != nil {
		t.Fatal(err)
	}
	l, tag, err := c.LimitWithTag(t.Context(), "api")
	if err != nil || tag != first {
		t.Fatal(tag, first, err)
	}
	l.Rate = "2/s"
	second, err := c.PutLimitIf(t.Context(), l, first)
	if err != nil {
		t.Fatal(err)
	}
	for _, old := range []string{first, ""} {
		if _, err := c.PutLimitIf(t.Context(), l, old); !errors.Is(err, client.ErrChanged) {
			t.Errorf("put with the tag %q: %v", old, err)
		}
		if err := c.DeleteLimitIf(t.Context(), "api", old); !errors.Is(err, client.ErrChanged) {
			t.Errorf("delete with the tag %q: %v", old, err)
		}
	}
	if err := c.DeleteLimitIf(t.Context(), "api", second); err != nil {
		t.Error(err)
	}
}
