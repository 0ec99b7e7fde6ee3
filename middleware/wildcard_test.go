package middleware_test

import (
	"testing"

	"github.com/jatah-io/jatah"
	m "github.com/jatah-io/jatah/middleware"
)

func TestAWildcardInAHeaderMatchesAnyText(t *testing.T) { testWildcards(t, m.HeaderIs) }

// A list skips the patterns that cannot match, and must skip no other.
func TestAWildcardInAListMatchesTheSame(t *testing.T) {
	testWildcards(t, func(name, value string) m.Condition {
		return m.Any(m.HeaderIs(name, "*crawler*"), m.HeaderIs("From", "*@*"), m.Path("/a"), m.HeaderIs(name, value))
	})
}

func testWildcards(t *testing.T, headerIs func(name, value string) m.Condition) {
	inBubble(t, perDay(1000, "shop", "bot", "tag", "rest"), func(t *testing.T, node *jatah.Node) {
		e := ruleSetOf(t, node, ruleFor(node, "shop", headerIs("Host", "*.shop.example")),
			ruleFor(node, "bot", headerIs("User-Agent", "*Bot*")),
			ruleFor(node, "tag", headerIs("Tag", "ab*b*ba")), ruleFor(node, "rest"))
		charges(t, e, limitName, map[string]string{
			"GET /|Host: acme.shop.example":            "shop",
			"GET /|Host: a.b.shop.example":             "shop",
			"GET /|Host: acme.shop.example:8443":       "shop, rest",
			"GET /|Host: acme.SHOP.example.":           "shop, rest",
			"GET /|Host: shop.example":                 "rest",
			"GET /|Host: acme.shop.example.org":        "rest",
			"GET /|Host: other.example:.shop.example":  "rest",
			"GET /|User-Agent: Mozilla/5.0 (GPTBot/1)": "bot",
			"GET /|User-Agent: Bot":                    "bot",
			"GET /|User-Agent: Googlebot":              "bot, rest",
			"GET /|User-Agent: curl|User-Agent: Bot":   "bot, rest",
			"GET /|User-Agent: curl":                   "rest",
			"GET /|Tag: abbba":                         "tag",
			"GET /|Tag: abba":                          "rest",
			"GET /|Tag: xabbba":                        "rest",
		})
	})
}
