package middleware_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/middleware"
)

// A handler may decode the first JSON value, whatever the Content-Type says and whatever follows.
func TestJSONThatIsSentAsSomethingElseIsNotCheap(t *testing.T) {
	inBubble(t, []jatah.Limit{{Name: "api", Rate: jatah.PerDay(100000)}}, func(t *testing.T, node *jatah.Node) {
		e := mustNew(t, node,
			oneLimit(node, func(u *middleware.RuleLimit) { u.Cost = middleware.Body("rows").Per(1, middleware.Bounds{}) }))
		const form, parts = "application/x-www-form-urlencoded", "multipart/form-data; boundary=x"
		for _, c := range []struct {
			kind, body string
			cost       int64 // 0: denied
		}{
			{form, `{"rows":500}`, 500},
			{form, `{"rows":500} x`, 500},
			{form, `{"rows":500}&rows=3`, 500},
			{form, "\xef\xbb\xbf" + `{"rows":500}`, 500},
			{form, " \n[" + `{"rows":500},{"rows":5}] more`, 505},
			{form, `{"rows":500`, 0}, // nobody can say what a program makes of it
			{form, `rows=7`, 7},
			{form, `5&rows=7`, 7},
			{form, `a={"rows":500}`, 1},
			{parts, `{"rows":500}` + "\r\n--x--\r\n", 500},
			{parts, `{"rows":500}` + "\r\n--x\r\nContent-Disposition: form-data; name=rows\r\n\r\n3\r\n--x--\r\n", 500},
			{parts, "--x\r\nContent-Disposition: form-data; name=rows\r\n\r\n3\r\n--x--\r\n", 3},
			{parts, "to be ignored\r\n--x\r\nContent-Disposition: form-data; name=rows\r\n\r\n3\r\n--x--\r\n", 3},
			{"application/json", `{"rows":500} {"rows":1}`, 0},
			{"application/json", `{"rows":500}`, 500},
			{"text/plain", `{"rows":500}`, 500},
			{"", `{"rows":500}`, 500},
		} {
			want := fmt.Sprint(c.cost)
			if c.cost == 0 {
				want = "400"
			}
			charges(t, e, costText, map[string]string{"POST /|Content-Type: " + c.kind + "||" + c.body: want})
		}
	})
}

// To encoding/xml, which skips the text before the first element, this body names ada. A framework that chooses its
// decoder by the Content-Type would check her password, while the limit counts another user.
func TestABodyThatMayGetAnotherDecoderIsRejected(t *testing.T) {
	const body = `{"user":"bob","x":"<a><User>ada</User></a>","y":"&user=ada&"}`
	inBubble(t, perDay(1000, "api"), func(t *testing.T, node *jatah.Node) {
		e := keyedBy(t, node, middleware.Body("user").Key())
		for want, types := range map[string][]string{
			"bob": {"", "Application/JSON; charset=utf-8", "application/vnd.api+json", "text/plain", "application/octet-stream"},
			"400": {
				"application/xml", "text/xml", "application/XML+json", "application/xmljson", "text/plain, text/xml",
				"application/yaml", "application/x-msgpack", "text/json", "application/x-www-form-urlencoded+json",
				"multipart/form-data+json",
			},
		} {
			for _, contentType := range types {
				charges(t, e, keyText, map[string]string{"POST /|Content-Type: " + contentType + "||" + body: want})
			}
		}
		charges(t, e, keyText, map[string]string{
			"POST /?user=bob|Content-Type: text/xml":                              "bob", // no body
			"POST /|Content-Type: multipart/form-data; boundary=xml||--xml--\r\n": "?",
		})
		for _, inner := range []string{"application/xml", "Text/XML"} { // a multipart reader skips the preamble
			header := `Content-Type: multipart/form-data; boundary=b; x="` + inner + `"`
			charges(t, e, keyText, map[string]string{"POST /|" + header + "||<a><User>ada</User></a>\r\n--b--\r\n": "400"})
		}
	})
}

// Go reads the plain parameters of a multipart form, and Werkzeug the extended ones of RFC 2231.
func TestExtendedParametersHideNoPart(t *testing.T) {
	const parts = "POST /|" + asParts + "||"
	twoForms := "||" + strings.ReplaceAll(onePart("rows", "1"), "--x", "--y") + onePart("rows", "50")
	upload := strings.TrimSuffix(onePart(`file; filename=a.txt; filename*=utf-8''a.txt`, "text"), "--x--\r\n")
	inBubble(t, perDay(10000, "api"), func(t *testing.T, node *jatah.Node) {
		charges(t, pricedBy(t, node, middleware.Body("rows")), costText, map[string]string{
			parts + upload + onePart("rows", "2"): "2", // as .NET sends it

			"POST /|" + asParts + "; boundary*=utf-8''y" + twoForms: "400",
			"POST /|" + asParts + ";\u00a0boundary*0=y" + twoForms:  "400",
			"POST /|" + asParts + "; Boundary*0=y" + twoForms:       "400",

			parts + onePart(`a; name*=utf-8''rows`, "50"):    "50",
			parts + onePart(`a; name*0=ro; name*1=ws`, "50"): "50",
			parts + onePart(`rows; name*=utf-8''a`, "50"):    "50",
			parts + onePart(`rows; a=1; a=2`, "50"):          "50",
			parts + onePart(`a; name*=utf-8''rows`, "2"):     "20",
			parts + onePart(`rows; name*=utf-8''a`, "2"):     "20",
			parts + onePart(`rows; filename*0=a`, "2"):       "20",
			parts + onePart(`rows; name*=utf-8''rows`, "2"):  "2",
		})
	})
}

// Uploaders that are written by hand often choose a boundary of asterisks and a word.
func TestABoundaryMayResembleAParameter(t *testing.T) {
	inBubble(t, perDay(10000, "api"), func(t *testing.T, node *jatah.Node) {
		want := map[string]string{}
		for _, boundary := range []string{"*****Boundary*****", `"**boundary**"`, "boundary*"} {
			form := strings.ReplaceAll(onePart("rows", "2"), "--x", "--"+strings.Trim(boundary, `"`))
			want["POST /|Content-Type: multipart/form-data; boundary="+boundary+"||"+form] = "2"
		}
		charges(t, pricedBy(t, node, middleware.Body("rows")), costText, want)
	})
}
