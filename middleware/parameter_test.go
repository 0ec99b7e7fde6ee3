package middleware_test

import (
	"strings"
	"testing"

	"github.com/jatah-io/jatah"
	m "github.com/jatah-io/jatah/middleware"
)

// pricedBy is a rule set that charges the number in a field, or 20 without it.
func pricedBy(t *testing.T, node *jatah.Node, f m.Field) *m.RuleSet {
	return mustNew(t, node, oneLimit(node, func(u *m.RuleLimit) { u.Cost = f.Per(1, m.Bounds{Missing: 20}) }))
}

func TestBracketsHideNoParameter(t *testing.T) {
	const form = "POST /|" + asForm + "||z=1&"
	inBubble(t, perDay(10000, "api"), func(t *testing.T, node *jatah.Node) {
		charges(t, pricedBy(t, node, m.Query("rows")), costText, map[string]string{
			"GET /?[rows]x=50": "50", "GET /?[rows]x[]=50": "50", "GET /?[rows];=50": "50", "GET /?rows[;]=50": "50",
			"GET /?rows[=1;%5d=50": "50", "GET /?%5Brows%5D%=50": "50", "GET /?r%6fws[%]=50": "50",
			"GET /?[x]rows=50": "20", "GET /?x[rows]y=50": "20",
		})
		charges(t, pricedBy(t, node, m.Body("a.rows")), costText, map[string]string{
			form + "a[rows]x=50": "50", form + "[a]x[rows]=50": "50", form + "[a];[rows]=50": "50",
			form + "[a]rows=50": "50",
		})
		charges(t, keyedBy(t, node, m.Body("user.name").Key()), keyText, map[string]string{
			form + "user[name]=ada": "ada", form + "user[name]x=ada": "ada", form + "user[name]x=1]=ada": "400",
		})
	})
}

func TestAParameterThatMayBeIgnoredIsNotCheaperThanNone(t *testing.T) {
	const form, parts = "POST /|" + asForm + "||", "POST /|" + asParts + "||"
	padding := strings.Repeat("a&", 999)
	part := strings.TrimSuffix(onePart("a", ""), "--x--\r\n")
	inBubble(t, perDay(10000, "api"), func(t *testing.T, node *jatah.Node) {
		charges(t, pricedBy(t, node, m.Query("rows")), costText, map[string]string{
			"GET /?" + padding + "rows=2&a":              "2",
			"GET /?" + padding + "a&rows=2":              "20",
			"GET /?" + padding + "a&rows=50":             "50",
			"GET /?rows=2" + strings.Repeat("&a", 10000): "20",
			"GET /?a#&rows=2":                            "20",
		})
		charges(t, pricedBy(t, node, m.Body("rows")), costText, map[string]string{
			form + "a#&rows=2":                                        "2",
			form + padding + "a&rows=2":                               "20",
			parts + strings.Repeat(part, 999) + onePart("rows", "2"):  "2",
			parts + strings.Repeat(part, 1000) + onePart("rows", "2"): "20",
		})
	})
}
