package middleware_test

import (
	"net/http"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/middleware"
)

// Two small letters can have one capital. They share a key, but a database knows them apart.
func TestTheHandlerGetsTheLettersOfAName(t *testing.T) {
	inBubble(t, perDay(1000, "api"), func(t *testing.T, node *jatah.Node) {
		user := middleware.Body("user")
		var got string
		login := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { got = user.Value(r.Context()) })
		e := keyedBy(t, node, user.Key())
		for name, want := range map[string]string{"Yıldız": "yıldız", "Νίκος": "νίκος"} {
			if serve(e.Middleware(login), parseRequest("POST /|"+asForm+"||user="+name)); got != want {
				t.Errorf("the handler gets %q, want %q", got, want)
			}
		}
		charges(t, e, keyText, map[string]string{"POST /?user=YILDIZ|" + asForm + "||user=Yıldız": "yildiz"})
	})
}

// A browser sends a cookie once for each domain and path that has set it.
func TestAConditionAcceptsACookieWithManyValues(t *testing.T) {
	inBubble(t, perDay(1000, "known", "rest"), func(t *testing.T, node *jatah.Node) {
		e := ruleSetOf(t, node, ruleFor("known", middleware.HasCookie("sid")), ruleFor("rest"))
		charges(t, e, limitName, map[string]string{
			"GET /|Cookie: sid=a; sid=b; sid=c":       "known",
			"GET /|Cookie: sid=a; sid=b; sid=c; sid=": "known, rest",
			`GET /|Cookie: sid=""`:                    "rest",
		})
	})
}
