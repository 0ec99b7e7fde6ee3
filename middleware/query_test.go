package middleware_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	m "github.com/jatah-io/jatah/middleware"
)

func TestByQueryChargesEveryKeyThatTheApplicationMayRead(t *testing.T) {
	const visitor, rejected = "203.0.113.7", "400"
	padding := strings.Repeat("a&", 999)
	inBubble(t, perDay(100, "key", "rest"), func(t *testing.T, node *jatah.Node) {
		e := ruleSetOf(t, node, ruleOf(by(node, "key", m.ByQuery("api_key").Plain())), limitWhen(node, "rest"))
		for query, want := range map[string]string{
			"":                              visitor,
			"api_key=":                      visitor,
			"api_keys=k":                    visitor,
			"api_key=Kk":                    "Kk",
			"a=%zz;b&api%5Fkey=+%4b%3B":     "K;",
			"api_key=k&api_key=%6b":         "k",
			"api_key=k&api_key=j":           "k j",
			"api_key=k&API_KEY=j":           "k j",
			"api_key=k&a=1;api_key=j":       "k j",
			"api_key=&api_key=k":            "k " + visitor,
			"API_KEY=k":                     "k " + visitor,
			"api.key=k":                     "k " + visitor,
			"api_key[]=k":                   "k " + visitor,
			"[api_key]x=k":                  "k " + visitor,
			"[api_key]x=1]=k":               rejected,
			"api_key%00x=k":                 "k " + visitor,
			"a=1;api_key=k":                 "k " + visitor,
			"a#&api_key=k":                  "k " + visitor,
			"api_key=k&a#":                  "k",
			padding + "api_key=k":           "k",
			padding + "a&api_key=k":         "k " + visitor,
			"api_key=198.51.100.1":          "claimed:198.51.100.1",
			"api_key=i&api_key=j&api_key=k": rejected,
			"api_key=k;1":                   rejected,
			"api_key=k#1":                   rejected,
			"api_key=k%":                    rejected,
		} {
			r := request("GET", "/", someone)
			r.URL.RawQuery = query
			v := decide(t, e, r)
			var keys []string
			for _, take := range v.Takes {
				keys = append(keys, take.Key)
			}
			if errors.Is(v.Err, m.ErrRequest) {
				keys = []string{rejected}
			}
			expect.Equal(t, "keys of ?"+query, strings.Join(keys, " "), want)
		}
	})
}

func TestByQueryCannotNameAnAccount(t *testing.T) {
	inBubble(t, perDay(100, "api"), func(t *testing.T, node *jatah.Node) {
		e := mustNew(t, node, m.Config{Account: byHeader, Rules: []m.Rule{
			{Limits: []m.RuleLimit{by(node, "api", m.ByAccount)}},
			{Limits: []m.RuleLimit{by(node, "api", m.ByQuery("key").Plain())}},
		}})
		expect.Equal(t, "key", decide(t, e, request("GET", "/?key=ada", someone)).Takes[0].Key, "claimed:ada")
	})
}
