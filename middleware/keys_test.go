package middleware_test

import (
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/middleware"
)

// These limit names and key parts would collide if they were simply concatenated.
func TestStrangersShareNoKey(t *testing.T) {
	type counted struct {
		limit string
		parts []string
	}
	var limits []jatah.Limit
	for _, name := range []string{"a", "a_b", "a:b", "x"} {
		limits = append(limits, jatah.Limit{Name: name, Rate: jatah.PerMinute(1)})
	}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		for _, c := range []counted{
			{"a", []string{"b_c"}}, {"a_b", []string{"c"}},
			{"a", []string{"b:c"}}, {"a:b", []string{"c"}},
			{"x", []string{"aa", "b"}}, {"x", []string{"a", "ab"}},
			{"x", []string{"p|", "q"}}, {"x", []string{"p", "|q"}},
			{"x", []string{"r", ""}}, {"x", []string{"r"}},
			{"x", []string{jatah.Key("aa", "b")}}, // what others' parts are encoded as
			{"x", []string{"\xff\xfe"}}, {"x", []string{"\xff", "\xfe"}},
		} {
			u := middleware.RuleLimit{Limit: c.limit}
			for _, p := range c.parts {
				u.Key = append(u.Key, middleware.Constant(p))
			}
			e := ruleSetOf(t, node, ruleOf(u))
			if v := decide(t, e, request("GET", "/%c0", someone)); !v.OK || v.Takes[0].Decision.Remaining != 0 {
				t.Errorf("%s by %q was counted with another: %+v", c.limit, c.parts, v.Takes[0])
			}
			if v := decide(t, e, request("GET", "/%c0", someone)); v.OK {
				t.Errorf("%s by %q is not counted", c.limit, c.parts)
			}
		}
	})
}
