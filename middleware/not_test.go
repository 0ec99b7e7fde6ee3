package middleware_test

import (
	"testing"

	"github.com/jatah-io/jatah"
	m "github.com/jatah-io/jatah/middleware"
)

func TestNotHidesNoLaterRule(t *testing.T) {
	const both = "rest, login"
	login := m.Any(m.Path("/login", "/signup/"), m.HeaderIs("Host", "login.example"), m.HasCookie("otp"), m.Method("PUT"))
	inBubble(t, perDay(1000, "rest", "login"), func(t *testing.T, node *jatah.Node) {
		for _, others := range []m.Condition{
			m.Not(login), m.Not(m.Not(m.Not(login))), m.Not(m.All(login)),
		} {
			e := ruleSetOf(t, node, ruleFor(node, "rest", others), ruleFor(node, "login", login))
			charges(t, e, limitName, map[string]string{
				"GET /login": "login", "GET /signup/": "login", "GET /|Host: login.example": "login",
				"GET /other": "rest", "GET //other/": "rest",
				"GET /LOGIN": both, "GET /login/": both, "GET //login": both, "GET /./login": both,
				"GET /login.json": both, "GET /login;x": both, "GET /Login.xml;x/": both, "GET /signup": both,
				"GET /|Host: LOGIN.example:443": both, "GET /|Cookie: OTP=1": both, "put /": both,
				"GET /a/../LOGIN": "400",
			})
		}
	})
}

func TestNotTriesItsConditionOnceForAnOrdinaryRequest(t *testing.T) {
	inBubble(t, perDay(1000, "rest"), func(t *testing.T, node *jatah.Node) {
		calls := 0
		count := m.ConditionFunc(func(*m.Request) bool { calls++; return true })
		e := ruleSetOf(t, node, ruleFor(node, "rest", m.Not(m.All(count, m.Path("/login")))))
		charges(t, e, limitName, map[string]string{"GET /login": "", "GET /other": "rest", "GET /other/": "rest"})
		if calls != 3 {
			t.Errorf("%d calls for 3 requests", calls)
		}
	})
}
