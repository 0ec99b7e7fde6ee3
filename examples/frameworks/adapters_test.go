package frameworks_test

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"mime/multipart"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

// A scenario sends one request several times to the application of shops_test.go, under a limit of 2 an hour.
type scenario struct {
	name  string
	stack []layer               // from the outermost; by default, only the limiter
	rule  *middleware.RuleLimit // by default, the application calls Limit with ByIP
	spent bool                  // two requests have used up the limit
	tls   bool

	request string // the method and target
	header  map[string]string
	body    string

	statuses []int
	text     string // the body of each admitted response, if it is the same in all frameworks
	left     string // X-RateLimit-Remaining of the first response, or "none"; by default, it is not checked
	visible  bool   // the application is meant to respond differently than without the limiter
}

var (
	failures      = &middleware.RuleLimit{Key: middleware.ByIP, Counts: middleware.Failures}
	refundSuccess = &middleware.RuleLimit{Key: middleware.ByIP, RefundSuccess: true}
	// byPage charges one more token for each page that is sent.
	byPage = &middleware.RuleLimit{
		Key: middleware.ByIP, After: []middleware.After{middleware.ResponseBytes(int64(len(page)))},
	}
	byUser       = &middleware.RuleLimit{Key: userField.Key()}
	byConnection = &middleware.RuleLimit{Key: middleware.KeyFunc(func(q *middleware.Request) (string, bool) {
		return fmt.Sprint(q.HTTP.TLS != nil, " ", q.HTTP.Proto, " ", q.HTTP.RequestURI), true
	})}

	isJSON    = map[string]string{"Content-Type": "application/json"}
	isForm    = map[string]string{"Content-Type": "multipart/form-data; boundary=edge"}
	preflight = map[string]string{"Origin": "https://shop.example", "Access-Control-Request-Method": "GET"}
)

// counted and free return the statuses of three requests that use up the limit, and of three that do not.
func counted(status int) []int { return []int{status, status, 429} }
func free(status int) []int    { return []int{status, status, status} }

var scenarios = []scenario{
	{name: "a page", request: "GET /page", statuses: counted(200), text: page, left: "1"},
	{name: "a handler changes the headers", request: "GET /headers?limit=7", statuses: counted(200), left: "7"},
	{name: "a handler removes the headers", request: "GET /headers", statuses: counted(200), left: "none"},
	{name: "a handler has the verdict", request: "GET /verdict", statuses: counted(200), text: "127.0.0.1 ",
		visible: true},
	{name: "a key reads the connection", rule: byConnection, tls: true, request: "GET /verdict?a", statuses: counted(200),
		text: "true HTTP/1.1 /verdict?a ", visible: true},

	// Bodies of requests
	{name: "an upload", request: "POST /upload", header: isForm, body: upload(), statuses: counted(200), text: "65536"},
	{name: "an upload under a rule that reads the response", rule: failures, request: "POST /upload", header: isForm,
		body: upload(), statuses: free(200), text: "65536"},
	{name: "a streamed body", request: "POST /echo", header: isJSON, body: ada, statuses: counted(200), text: ada},
	{name: "a streamed body that a rule reads", rule: byUser, request: "POST /echo", header: isJSON, body: ada,
		statuses: counted(200), text: ada},
	{name: "a long body that two rules read", stack: []layer{wideLimit, ourLimit}, rule: byUser, request: "POST /echo",
		header: isJSON, body: longAda, statuses: counted(200), text: longAda},
	{name: "a handler has the field", rule: byUser, request: "POST /verdict", header: isJSON, body: ada,
		statuses: counted(200), text: "ada ada", visible: true},

	// Logins
	{name: "a right password", rule: refundSuccess, request: "POST /login?password=right", statuses: free(200)},
	{name: "a right password under two limiters", stack: []layer{ourLimit, wideLimit}, rule: refundSuccess,
		request: "POST /login?password=right", statuses: free(200)},
	{name: "a wrong password with 200", rule: refundSuccess, request: "POST /login", statuses: counted(200)},
	{name: "a status without a body", rule: failures, request: "GET /forbidden", statuses: counted(403)},
	{name: "a panic", stack: []layer{recovery, ourLimit}, rule: failures, request: "GET /panic", statuses: counted(500)},

	// RPCs
	{name: "a plain error of Connect", rule: refundSuccess, request: "POST /connect?code=unknown", statuses: counted(500)},
	{name: "an outage in Connect", rule: refundSuccess, request: "POST /connect?code=internal", statuses: free(500)},
	{name: "a success of gRPC-Web", rule: failures, request: "POST /grpc-web?code=0", statuses: free(200)},
	{name: "a failure of gRPC-Web", rule: failures, request: "POST /grpc-web?code=16", statuses: counted(200)},

	// Preflights
	{name: "a forged preflight", spent: true, request: "OPTIONS /page", header: preflight, statuses: counted(200),
		text: nothing, visible: true},
	{name: "a forged preflight for a stream", spent: true, request: "OPTIONS /stream", header: preflight,
		statuses: counted(200), text: nothing, visible: true},
	{name: "a real preflight", spent: true, request: "OPTIONS /cors", header: preflight, statuses: free(204)},

	// Errors
	{name: "an error", request: "GET /error", statuses: counted(401), left: "1"},
	{name: "an error that a rule reads", rule: failures, request: "GET /error", statuses: counted(401), left: "1"},
	{name: "an error that earlier middleware handles", stack: []layer{redirects, ourLimit}, request: "GET /error",
		statuses: counted(303)},
	{name: "an error that later middleware handles", stack: []layer{ourLimit, redirects}, rule: failures,
		request: "GET /error", statuses: free(303)},

	// Timeouts. On a busy machine, an earlier timeout could also strike before a denial.
	{name: "an earlier timeout", stack: []layer{timeouts, ourLimit}, request: "GET /slow", statuses: []int{503}},
	{name: "a later timeout", stack: []layer{ourLimit, timeouts}, request: "GET /slow", statuses: counted(503)},
	{name: "a login that times out", stack: []layer{ourLimit, timeouts}, rule: refundSuccess, request: "GET /slow",
		statuses: free(503)},

	// Static files
	{name: "a deep link after a limit", stack: []layer{ourLimit, files}, request: "GET /settings/profile",
		statuses: counted(200), text: page, left: "1"},
	{name: "a deep link that earlier middleware serves", stack: []layer{files, ourLimit}, request: "GET /settings/profile",
		statuses: []int{200, 200}, text: page},
	{name: "a file that a rule measures", stack: []layer{ourLimit, files}, rule: byPage, request: "GET /app.js",
		statuses: []int{200, 429}, text: page, left: "1"},

	// Proxies
	{name: "a proxy", request: "GET /proxy", statuses: counted(200), text: page, left: "1"},
	{name: "a proxy under two limiters", stack: []layer{ourLimit, wideLimit}, request: "GET /proxy",
		statuses: counted(200), text: page, left: "1"},
	{name: "a proxied failure", rule: failures, request: "GET /proxy?status=404", statuses: counted(404), left: "1"},

	// Compression. A rule counts the bytes that pass it.
	{name: "earlier compression", stack: []layer{compression, ourLimit}, rule: byPage, request: "GET /page",
		statuses: []int{200, 429}, text: page, left: "1"},
	{name: "later compression", stack: []layer{ourLimit, compression}, rule: byPage, request: "GET /page",
		statuses: counted(200), text: page, left: "1"},
	{name: "a stream that a rule measures", rule: byPage, request: "GET /stream", statuses: []int{200, 429}, text: page},
}

// nothing is the text of an empty body.
const nothing = "(nothing)"

const ada = `{"user":"ada"}`

// longAda is longer than the part of a stream that fasthttp reads ahead.
var longAda = `{"user":"ada","note":"` + strings.Repeat("x", 20<<10) + `"}`

// upload returns a form whose file does not fit in the application's memory for forms.
func upload() string {
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	_ = form.SetBoundary("edge")
	file, _ := form.CreateFormFile("file", "photo.jpg")
	_, _ = file.Write(make([]byte, 64<<10))
	_ = form.Close()
	return body.String()
}

// An application behaves as it does without the adapter, and each rule behaves as in net/http.
func TestAdapters(t *testing.T) {
	for _, s := range scenarios {
		for _, framework := range slices.Sorted(maps.Keys(shops)) {
			t.Run(s.name+"/"+framework, func(t *testing.T) { s.run(t, shops[framework]) })
		}
	}
}

func (s scenario) run(t *testing.T, open openShop) {
	temporary := t.TempDir()
	t.Setenv("TMPDIR", temporary)
	t.Cleanup(func() { // after the servers have stopped
		if left, _ := os.ReadDir(temporary); len(left) > 0 {
			t.Errorf("%d temporary files are left", len(left))
		}
	})
	stack := s.stack
	if stack == nil {
		stack = []layer{ourLimit}
	}
	var without response
	if !s.visible {
		others := slices.DeleteFunc(slices.Clone(stack), func(l layer) bool { return l == ourLimit || l == wideLimit })
		without = s.send(t, open(t, shopConfig{stack: others, tls: s.tls}))
	}

	shop := open(t, s.config(t, stack))
	if s.spent {
		for _, status := range counted(200) {
			expect.Equal(t, "the status of a page", scenario{request: "GET /page"}.send(t, shop).status, status)
		}
	}
	var statuses []int
	for i := range s.statuses {
		got := s.send(t, shop)
		statuses = append(statuses, got.status)
		if i == 0 && s.left != "" {
			expect.Equal(t, "X-RateLimit-Remaining", cmp.Or(got.left, "none"), s.left)
		}
		if got.status == http.StatusTooManyRequests {
			continue
		}
		if s.text != "" && cmp.Or(got.text, nothing) != s.text {
			t.Errorf("the body is %.80q, want %.80q", got.text, s.text)
		}
		if got.left = without.left; !s.visible && got != without {
			t.Errorf("the response is\n%.300v\nbut without the limiter\n%.300v", got, without)
		}
	}
	expect.Equal(t, "statuses", statuses, s.statuses)
}

func (s scenario) config(t *testing.T, stack []layer) shopConfig {
	node := testnode.Start(t, testnode.Config{})
	rules := func(use middleware.RuleLimit, l *jatah.Limiter) *middleware.RuleSet {
		use.Limiter = l
		rs, err := middleware.New(node, middleware.Config{Rules: []middleware.Rule{{Limits: []middleware.RuleLimit{use}}}})
		if err != nil {
			t.Fatal(err)
		}
		return rs
	}
	cfg := shopConfig{stack: stack, tls: s.tls, api: node.MustDefine(jatah.Limit{Name: "api", Rate: jatah.PerHour(2)})}
	use := middleware.RuleLimit{Key: middleware.ByIP}
	if s.rule != nil {
		use = *s.rule
		cfg.rules = rules(use, cfg.api)
	}
	cfg.wideRules = rules(use, node.MustDefine(jatah.Limit{Name: "wide", Rate: jatah.PerHour(100)}))
	return cfg
}

type response struct {
	status int
	header string // without Date and the rate limit headers
	text   string
	left   string // X-RateLimit-Remaining
}

// send uses the shop's only connection, so the server has finished the previous request when it begins this one.
func (s scenario) send(t *testing.T, to shop) response {
	t.Helper()
	method, target, _ := strings.Cut(s.request, " ")
	r, err := http.NewRequestWithContext(t.Context(), method, to.url+target, strings.NewReader(s.body))
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range s.header {
		r.Header.Set(name, value)
	}
	res, err := to.client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	left := strings.Join(res.Header.Values("X-RateLimit-Remaining"), " + ")
	maps.DeleteFunc(res.Header, func(name string, _ []string) bool {
		return name == "Date" || name == "Access-Control-Expose-Headers" || strings.Contains(name, "Ratelimit")
	})
	return response{res.StatusCode, fmt.Sprint(res.Header, " compressed:", res.Uncompressed), string(text), left}
}
