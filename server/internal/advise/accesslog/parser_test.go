package accesslog

import (
	"encoding/json"
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

var noon = time.Date(2026, 3, 2, 12, 0, 0, 0, time.UTC)

const (
	stampLayout = "02/Jan/2006:15:04:05 -0700"
	stamp       = ` [02/Mar/2026:12:00:00 +0000] `
	caddyAccess = `{"level":"info","ts":1772452800.75,"logger":"http.log.access","msg":"handled request",` +
		`"request":{"remote_ip":"10.0.0.1","remote_port":"4","client_ip":"192.0.2.1","method":"GET","uri":"/a?b",` +
		`"headers":{"Odd":["}\"]\\"],"X-Api-Key":["k1","k2"],"X-Forwarded-For":["192.0.2.7","192.0.2.1"]}},` +
		`"user_id":"ann","duration":0.25,"size":2,"status":200,"resp_headers":{}}`
	traefikAccess = `{"ClientAddr":"[::1]:4","ClientHost":"::1","ClientUsername":"-","DownstreamStatus":404,` +
		`"OriginStatus":0,"RequestMethod":"PUT","RequestPath":"/a\u0026b?c","StartUTC":"2026-03-02T12:00:00.5Z",` +
		`"request_X-Api-Key":"k1","request_X-Forwarded-For":"192.0.2.9","time":"2026-03-02T12:00:07Z"}`
)

var readable = []struct {
	name, line, field string
	want              Entry // a zero Time stands for noon, in whole seconds
}{
	{"combined", `192.0.2.1 - ann` + stamp + `"GET /a?b HTTP/1.1" 200 5 "-" "say \"hi\" \\"`, "user_agent",
		Entry{Address: "192.0.2.1", Account: "ann", Path: "/a", Status: 200, Field: `say \"hi\" \\`}},
	{"common in another zone", `2001:db8::1 - - [02/Mar/2026:06:30:00 -0530] "POST / HTTP/1.0" 401 -`, "",
		Entry{Address: "2001:db8::1", Path: "/", Status: 401}},
	{"main of nginx", `::1 - -` + stamp + `"GET / HTTP/2.0" 200 5 "r" "u" "192.0.2.1, 10.0.0.1"`, "referer",
		Entry{Address: "::1", Path: "/", Status: 200, Forwarded: "192.0.2.1, 10.0.0.1", Field: "r"}},
	{"another last field", `::1 - ""` + stamp + `"GET http://a.example/b HTTP/1.1" 200 5 "-" "-" "0.003"`, "",
		Entry{Address: "::1", Path: "/b", Status: 200, Forwarded: "0.003"}},
	{"vhost_combined", `a.example:443 192.0.2.1 - ann` + stamp + `"GET / HTTP/1.1" 200 5 "-" "-"`, "host",
		Entry{Address: "192.0.2.1", Account: "ann", Path: "/", Status: 200, Field: "a.example"}},
	{"a host", `a.example 2001:db8::1 - -` + stamp + `"GET / HTTP/1.1" 200 5`, "host",
		Entry{Address: "2001:db8::1", Path: "/", Status: 200, Field: "a.example"}},
	{"hostile account", `192.0.2.1 - - a [b] \x22c` + stamp + `"-" 408 0 "-" "-"`, "",
		Entry{Address: "192.0.2.1", Account: `- a [b] \x22c`, Status: 408}},
	{"TLS on a plain port", `192.0.2.1 - -` + stamp + `"\x16\x03 \x01" 400 0 "-" "-"`, "",
		Entry{Address: "192.0.2.1", Status: 400}},
	{"list of hops", `192.0.2.1, 10.0.0.1 - -` + stamp + `"-" - 0`, "",
		Entry{Address: "10.0.0.1", Forwarded: "192.0.2.1"}},
	{"list in brackets", `10.0.0.1 - [192.0.2.1, 10.0.0.2] - -` + stamp + `"-" - 0`, "", Entry{Address: "10.0.0.1"}},
	{"list in quotes", `10.0.0.1 - "192.0.2.1, 10.0.0.2" - -` + stamp + `"-" - 0`, "", Entry{Address: "10.0.0.1"}},
	{"list in brackets and account", `::1 - [::1] - ann` + stamp + `"-" - 0`, "",
		Entry{Address: "::1", Account: "ann"}},
	{"padded header", `unix: - -` + stamp + `"-" 400 0 "-" "-" "a` + strings.Repeat("b", maxValue) + `"`, "",
		Entry{Address: "127.0.0.1", Status: 400, Forwarded: strings.Repeat("b", maxValue)}},
	{"Caddy", caddyAccess, "request.headers.x-api-key",
		Entry{Time: noon.Add(750 * time.Millisecond), Address: "10.0.0.1", Account: "ann", Path: "/a",
			Status: 200, Forwarded: "192.0.2.7, 192.0.2.1", Field: "k1"}},
	{"Caddy with spaces", `{ "ts": "2026-03-02T13:00:00+0100", "request": {"remote_ip": "::1"}, ` +
		`"size": 7, "status": 200 }`, "size", Entry{Address: "::1", Status: 200, Field: "7"}},
	{"Traefik", traefikAccess, "request_X-Api-Key",
		Entry{Time: noon.Add(time.Second / 2), Address: "::1", Path: "/a&b", Status: 404,
			Forwarded: "192.0.2.9", Field: "k1"}},
	{"Traefik in local time", `{"ClientAddr":"10.0.0.1:4","ClientHost":"192.0.2.1","RequestPath":"/a",` +
		`"StartLocal":"2026-03-02T13:00:00.5+01:00","level":"info","time":"2026-03-02T13:00:07+01:00"}`, "",
		Entry{Time: noon.Add(time.Second / 2), Address: "192.0.2.1", Path: "/a"}},
	{"Traefik with few fields", `{"ClientAddr":"[::1]:4","DownstreamStatus":200,"time":"2026-03-02T12:00:00Z"}`, "",
		Entry{Address: "[::1]:4", Status: 200}},
	{"gin", `[GIN] 2026/03/02 - 12:00:00 | 200 |   1.2ms |     203.0.113.1 | GET      "/items/1?a=|"`, "",
		Entry{Address: "203.0.113.1", Path: "/items/1", Status: 200}},
	{"gin in color", "[GIN] 2026/03/02 - 12:00:00 |\x1b[90;43m 404 \x1b[0m|\x1b[90;47m   41.5µs \x1b[0m| " +
		"2001:db8:1:2:3:4:5:6 |\x1b[97;46m OPTIONS \x1b[0m \"/a b\"", "",
		Entry{Address: "2001:db8:1:2:3:4:5:6", Path: "/a b", Status: 404}},
}

func TestEachFormatIsRead(t *testing.T) {
	for _, c := range readable {
		want := c.want
		if want.Time.IsZero() {
			want.Time = noon
			want.Coarse = true
		}
		got, _, err := readAll(t, Options{Field: c.field}, c.line)
		if err != nil || *got[0] != want {
			t.Errorf("%s:\n got %+v, %v\nwant %+v", c.name, got, err, want)
		}
	}
}

func TestWhatIsNoRequestIsUnreadable(t *testing.T) {
	for _, line := range []string{
		`192.0.2.1 - -` + stamp + `"GET /cut`,
		`192.0.2.1 - - [31/Feb/2026:12:00:00 +0000] "GET / HTTP/1.1" 200 5`,
		`192.0.2.1 - - [02/Mar/9999:12:00:00 +0000] "GET / HTTP/1.1" 200 5`,
		`192.0.2.1 198.51.100.1 - -` + stamp + `"GET / HTTP/1.1" 200 5`,
		`192.0.2.1 [worker-1] - kim` + stamp + `"GET / HTTP/1.1" 200 5`,
		`{"level":"info","ts":1772452800.75,"msg":"shutdown complete"}`,
		`{"logger":"http.log.error","ts":1772452800.75,"request":{"remote_ip":"::1","uri":"size"},"status":502}`,
		strings.Replace(caddyAccess, "1772452800.75", "NaN", 1),
		caddyAccess[:len(caddyAccess)-1],
		traefikAccess + traefikAccess,
		`{"level":"info","time":"2026-03-02T12:00:00Z","message":"Starting provider *file.Provider"}`,
	} {
		if e, _, err := readAll(t, Options{}, line); !errors.Is(err, ErrUnknownFormat) {
			t.Errorf("%s\ngave %+v", line, e)
		}
	}
}

func TestTimeFormats(t *testing.T) {
	const fraction = 250 * time.Millisecond
	for text, after := range map[string]time.Duration{
		`1772452800`: 0, `"1772452800.250"`: fraction, `1772452800250.0`: fraction, `1772452800250000`: fraction,
		`1772452800250000000`: fraction, `"2026-03-02T13:00:00+01:00"`: 0, `"2026-03-02T12:00:00.250Z"`: fraction,
		`"2026/03/02 12:00:00"`: 0, `"2026/03/02 12:00:00.250"`: fraction, `"02/Mar/2026:12:00:00.250"`: fraction,
		`"2026-03-02\t12:00:00"`: 0, `"2026-03-02 12:00:00.250Z"`: fraction, `"2026-03-02 19:00:00 +0700"`: 0,
		`"2026/03/02 - 12:00:00"`: 0,
	} {
		got, _, err := readAll(t, Options{Format: "time=a.t,address=ip"}, `{"ip":"::1","a":{"t":`+text+`}}`)
		if err != nil {
			t.Fatalf("reading %s: %v", text, err)
		}
		expect.Equal(t, "time of "+text, got[0].Time, noon.Add(after))
		expect.Equal(t, "Coarse of "+text, got[0].Coarse, after == 0)
	}
}

func TestAWrongFormatIsAnError(t *testing.T) {
	log := `{"t":1772452800,"ip":"::1","peer":"::1","bytes":200,"host":"a.example"}` + "\n" +
		strings.Repeat(`{"t":1772452800,"ip":"::1","peer":"web","bytes":5120,"host":"a.example"}`+"\n", 2)
	for format, want := range map[string]string{
		"time=bytes,address=ip":            `invalid time "200"`,
		"time=t,address=peer":              `invalid address "web"`,
		"time=t,address=ip,status=bytes":   `invalid status "5120"`,
		"time=t,address=ip,path=host":      `holds values such as "a.example"`,
		"time=t,address=ip,account=user":   `no line has the field "user"`,
		"time=t,address=client":            `no field "client"`,
		"time=t,address=ip,time=t":         "twice",
		"time=t":                           "required",
		"nginx":                            "give JSON fields",
		`(?P<time>\d+) (?P<address>\S+)`:   "does not match",
		`(?P<time>.)(?P<address>.)(?P<x>)`: `unknown field "x"`,
		`(?P<time>`:                        "missing closing",
	} {
		if _, _, err := readAll(t, Options{Format: format}, log); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v, want %s", format, err, want)
		}
	}
}

func FuzzRead(f *testing.F) {
	for _, c := range readable {
		f.Add(c.line+"\n"+traefikAccess, c.field)
	}
	f.Fuzz(func(t *testing.T, log, field string) {
		_, _, _ = readAll(t, Options{Field: field}, log) // checks the order and the counts
	})
}

// FuzzLookup compares our walk over JSON with encoding/json.
func FuzzLookup(f *testing.F) {
	f.Add(`}"]\`, "a<b\n")
	f.Fuzz(func(t *testing.T, other, want string) {
		if !utf8.ValidString(want) {
			return
		}
		line, err := json.Marshal(map[string]any{
			"a": []any{other, map[string]any{other: 1}},
			"b": map[string]any{"a" + other: other, "c": []string{want, other}},
		})
		if err != nil {
			t.Fatal(err)
		}
		if got := text(lookup(line, "b.c"), false); string(got) != want {
			t.Errorf("%s gave %q, want %q", line, got, want)
		}
	})
}

// TestRecipes reads each log in testdata with the format that the documentation gives for it.
func TestRecipes(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/reference/commands.md")
	recipes := regexp.MustCompile(`(?m)^jatah advise (\S+) (?:--format '?([^'\n]+))?`).FindAllSubmatch(page, -1)
	if err != nil || len(recipes) != 5 {
		t.Fatalf("%d recipes, error %v", len(recipes), err)
	}
	for _, recipe := range recipes {
		log, err := os.ReadFile("testdata/" + string(recipe[1]))
		if err != nil {
			t.Fatal(err)
		}
		entries, s, err := readAll(t, Options{Format: string(recipe[2])}, string(log))
		if err != nil || s.Unreadable > 0 {
			t.Errorf("%s: %+v, error %v", recipe[1], s, err)
		}
		for _, e := range entries {
			isLocal := e.Address == "127.0.0.1" || e.Address == "::1"
			expect.Equal(t, string(recipe[1])+": loopback, path, status and Coarse",
				[]any{isLocal, e.Path, e.Status, e.Coarse}, []any{true, "/a", 200, false})
		}
	}
}
