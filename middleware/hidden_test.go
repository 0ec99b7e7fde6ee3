package middleware_test

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/middleware"
)

// tooLong makes a body too long to be searched.
var tooLong = strings.Repeat(" ", middleware.BodyBytes)

// chargesAhead is charges for forward auth, which sees no body.
func chargesAhead(t *testing.T, e *middleware.RuleSet, show func(middleware.Taken) string, want map[string]string) {
	t.Helper()
	for text, want := range want {
		r := parseRequest(text)
		q, err := e.Describe(t.Context(), r.Method, r.Host, r.RequestURI, r.RemoteAddr, r.Header)
		if err != nil {
			t.Fatal(err)
		}
		if got := charged(e.Decide(t.Context(), q), show); got != want {
			t.Errorf("%q in forward auth: %q, want %q", text, got, want)
		}
	}
}

func TestABodyDoesNotHideAMethod(t *testing.T) {
	limits := perDay(1000, "tried", "upload", "erase", "change", "read", "rest")
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		tried := ruleFor("tried", middleware.Method("POST"), middleware.Path("/files/new"))
		tried.DryRun = true
		e := mustNew(t, node, middleware.Config{Rules: []middleware.Rule{
			tried,
			ruleFor("erase", middleware.Method("DELETE"), middleware.Path("/files/*", "/both")),
			ruleFor("change", middleware.Method("PUT", "PATCH"), middleware.Path("/both")),
			ruleFor("upload", middleware.Method("POST"), middleware.Path("/files/upload")),
			{When: []middleware.Condition{middleware.Method("POST"), middleware.Path("/files/hook")}},
			ruleFor("read", middleware.Method("GET")),
			ruleFor("rest"),
		}})
		chargesAhead(t, e, limitName, map[string]string{
			"POST /files/1|" + asForm:                          "erase, rest",
			"post /FILES/1|" + asParts:                         "erase, rest",
			"POST /files/1|" + asJSON:                          "erase, rest",
			"POST /files/1|Content-Type: multipart/mixed":      "erase, rest",
			"POST /files/1|Content-Type: text/plain; a=+json":  "erase, rest",
			"POST /files/1|Content-Type: text/plain|" + asForm: "erase, rest",
			"POST /files/1?_method=POST|" + asForm:             "erase, rest",
			"POST /both|" + asForm:                             "erase, change, rest",
			"POST /files/new|" + asForm:                        "erase",
			"POST /x/../files/1|" + asForm:                     "400",

			"POST /files/upload|" + asParts:         "upload",
			"POST /files/hook|" + asJSON:            "",
			"POST /files/1":                         "rest",
			"POST /files/1|Content-Type: image/png": "rest",
			"POST /other|" + asForm:                 "rest",
			"PUT /files/1|" + asForm:                "rest",
		})
		const erase = `{"_method":"delete"}`
		charges(t, e, limitName, map[string]string{
			"POST /files/1|" + asJSON + "||" + erase:                 "erase, rest",
			"POST /files/upload|" + asJSON + "||" + erase:            "erase, upload",
			"POST /files/1||_method=DELETE":                          "erase, rest",
			"POST /files/1|" + asJSON + "||/**/" + erase:             "erase, rest",
			"POST /files/1|" + asJSON + "||" + erase + tooLong:       "erase, rest",
			"POST /files/1|" + asForm + "||" + tooLong + "&a":        "erase, rest",
			"POST /files/1|" + asParts + "||" + tooLong + "a":        "erase, rest",
			"POST /files/1|" + asForm + "|Content-Encoding: gzip||a": "erase, rest",

			"POST /files/1|" + asForm:                              "rest",
			"POST /files/1|" + asJSON + `||{"a":` + erase + "}":    "rest",
			"POST /files/1|" + asParts + "||" + onePart("a", "b"):  "rest",
			"POST /files/1|Content-Type: image/png||a" + tooLong:   "rest",
			"POST /files/upload|" + asParts + "||" + tooLong + "a": "upload",
		})
	})
}

func TestAHiddenMethodCountsOnlyForRulesThatNameIt(t *testing.T) {
	inBubble(t, perDay(1000, "api"), func(t *testing.T, node *jatah.Node) {
		byRoute := []middleware.RuleLimit{{Limit: "api", Key: []middleware.KeyPart{middleware.ByRoute}}}
		e := mustNew(t, node, middleware.Config{Rules: []middleware.Rule{
			{When: []middleware.Condition{middleware.Path("/a"), middleware.Method("DELETE")}, Limits: byRoute},
			{
				When:   []middleware.Condition{middleware.Path("/b"), middleware.Not(middleware.Method("POST"))},
				Limits: byRoute,
			},
			{When: []middleware.Condition{middleware.Path("/c")}, Limits: byRoute},
		}})
		chargesAhead(t, e, keyText, map[string]string{
			"POST /a|" + asForm: "DELETE /a", "POST /b|" + asForm: "", "POST /c|" + asForm: "POST /c",
		})
	})
}

func TestAStreamIsNotReadForItsMethod(t *testing.T) {
	inBubble(t, perDay(1000, "erase"), func(t *testing.T, node *jatah.Node) {
		e := mustNew(t, node,
			middleware.Config{Rules: []middleware.Rule{ruleFor("erase", middleware.Method(http.MethodDelete))}})
		r := parseRequest("POST /|Content-Type: application/connect+json")
		stream := io.NopCloser(iotest.ErrReader(errors.New("the client waits")))
		r.Body, r.ContentLength = stream, -1
		if got := charged(decide(t, e, r), limitName); got != "erase" || r.Body != stream {
			t.Errorf("%q is charged, or the body was read", got)
		}
	})
}

func TestABodyDoesNotHideAFieldOfTheQuery(t *testing.T) {
	inBubble(t, perDay(100000, "api"), func(t *testing.T, node *jatah.Node) {
		costing := func(c middleware.Cost) *middleware.RuleSet {
			return mustNew(t, node, oneLimit(func(u *middleware.RuleLimit) { u.Cost = c }))
		}
		rows, bounds := middleware.Query("rows"), middleware.Bounds{Max: 100}
		e := costing(rows.Per(1, bounds))
		charges(t, e, costText, map[string]string{
			"POST /?rows=2|" + asJSON + `||{"rows":50}`:                  "50",
			"GET /?rows=2|" + asJSON + `||{"rows":50}`:                   "50",
			"POST /?rows=2||rows=50":                                     "50",
			"POST /?rows=2|" + asJSON + `||{"rows":50}` + tooLong:        "100",
			"POST /?rows=2|" + asJSON + `||{"rows":50,"a":NaN}`:          "100",
			"POST /|" + asParts + "||" + onePart("rows", "50") + tooLong: "100",
			"POST /?ROWS=2|" + asParts + "||a" + tooLong:                 "100",

			"POST /?rows=2|" + asJSON + `||{"a":50}`:             "2",
			"POST /?rows=2|" + asParts + "||a" + tooLong:         "2",
			"POST /?rows=2|Content-Type: image/png||a" + tooLong: "2",
		})
		chargesAhead(t, e, costText, map[string]string{
			"POST /?rows=2|" + asForm: "100", "PUT /?rows=2|" + asJSON: "100", "POST /?rows=2|" + asParts: "100",
			"GET /?rows=2|" + asJSON: "2", "POST /?rows=2": "2",
		})
		posted := "POST /?rows=2|" + asJSON
		chargesAhead(t, costing(rows.Per(1, middleware.Bounds{})), costText, map[string]string{posted: "400"})
		chargesAhead(t, costing(rows.Table(map[string]int64{"2": 2, "9": 9})), costText, map[string]string{posted: "9"})
		chargesAhead(t, costing(rows.Only().Per(1, bounds)), costText, map[string]string{posted: "2"})

		user := middleware.Query("user")
		charges(t, keyedBy(t, node, user.Key()), keyText, map[string]string{
			"POST /?user=decoy|" + asJSON + `||{"user":"ada"}`:            "decoy, ada",
			"POST /?user=decoy|" + asJSON + `||{"user":"ada"}` + tooLong:  "400",
			"POST /|" + asParts + "||" + onePart("user", "ada") + tooLong: "400",
			"POST /?USER=decoy|" + asParts + "||a" + tooLong:              "400",
		})
		chargesAhead(t, keyedBy(t, node, user.Key()), keyText, map[string]string{
			"POST /?user=decoy|" + asForm: "400", "GET /?user=ada": "ada",
		})
		charges(t, keyedBy(t, node, user.Only().Key()), keyText, map[string]string{
			"POST /?user=ada|" + asJSON + `||{"user":"eve"}` + tooLong: "ada",
		})
	})
}
