package accesslog

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

var noon = time.Date(2026, 3, 2, 12, 0, 0, 0, time.UTC)

const (
	stamp       = ` [02/Mar/2026:12:00:00 +0000] `
	caddyAccess = `{"level":"info","ts":1772452800.75,"logger":"http.log.access","msg":"handled request",` +
		`"request":{"remote_ip":"10.0.0.1","remote_port":"4","client_ip":"192.0.2.1","method":"GET","uri":"/a?b",` +
		`"headers":{"Odd":["}\"]\\"],"X-Api-Key":["k1","k2"],"X-Forwarded-For":["192.0.2.1"]}},` +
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
		Entry{Address: "192.0.2.1", Account: "ann", Method: "GET", Path: "/a", Status: 200, Field: `say \"hi\" \\`}},
	{"common in another zone", `2001:db8::1 - - [02/Mar/2026:06:30:00 -0530] "POST / HTTP/1.0" 401 -`, "referer",
		Entry{Address: "2001:db8::1", Method: "POST", Path: "/", Status: 401}},
	{"main of nginx", `::1 - -` + stamp + `"GET / HTTP/2.0" 200 5 "r" "u" "192.0.2.1, 10.0.0.1"`, "referer",
		Entry{Address: "::1", Method: "GET", Path: "/", Status: 200, Forwarded: "192.0.2.1, 10.0.0.1", Field: "r"}},
	{"another last field", `::1 - ""` + stamp + `"GET http://a.example/b HTTP/1.1" 200 5 "-" "-" "0.003"`, "",
		Entry{Address: "::1", Method: "GET", Path: "/b", Status: 200}},
	{"vhost_combined", `a.example:443 192.0.2.1 - ann` + stamp + `"GET / HTTP/1.1" 200 5 "-" "-"`, "host",
		Entry{Address: "192.0.2.1", Account: "ann", Method: "GET", Path: "/", Status: 200, Field: "a.example"}},
	{"hostile account", `192.0.2.1 - - a [b] \x22c` + stamp + `"-" 408 0 "-" "-"`, "",
		Entry{Address: "192.0.2.1", Account: `- a [b] \x22c`, Status: 408}},
	{"TLS on a plain port", `192.0.2.1 - -` + stamp + `"\x16\x03 \x01" 400 0 "-" "-"`, "",
		Entry{Address: "192.0.2.1", Status: 400}},
	{"Caddy", caddyAccess, "request.headers.x-api-key",
		Entry{Time: noon.Add(time.Second / 2), Address: "192.0.2.1", Account: "ann", Method: "GET", Path: "/a",
			Status: 200, Forwarded: "192.0.2.1", Field: "k1"}},
	{"old Caddy with spaces", `{ "ts": "2026-03-02T13:00:00+0100", "request": {"remote_addr": "[::1]:4"}, ` +
		`"size": 7, "status": 200 }`, "size", Entry{Address: "::1", Status: 200, Field: "7"}},
	{"Traefik", traefikAccess, "request_X-Api-Key",
		Entry{Time: noon.Add(time.Second / 2), Address: "::1", Method: "PUT", Path: "/a&b", Status: 404,
			Forwarded: "192.0.2.9", Field: "k1"}},
}

func TestEachFormatIsRead(t *testing.T) {
	for _, c := range readable {
		want := c.want
		if want.Time.IsZero() {
			want.Time = noon
			want.Coarse = true
		}
		p := parser{field: c.field}
		got := p.parse([]byte(c.line))
		if got == nil || *got != want {
			t.Errorf("%s:\n got %+v\nwant %+v", c.name, got, want)
		}
	}
}

func TestWhatIsNoRequestIsUnreadable(t *testing.T) {
	for _, line := range []string{
		`192.0.2.1 - -` + stamp + `"GET /cut`,
		`192.0.2.1 - - [31/Feb/2026:12:00:00 +0000] "GET / HTTP/1.1" 200 5`,
		`192.0.2.1 - - [02/Mar/9999:12:00:00 +0000] "GET / HTTP/1.1" 200 5`,
		`Mar 2 12:00:00 web nginx: 192.0.2.1 - -` + stamp + `"GET / HTTP/1.1" 200 5`,
		`Mar  2 12:00:00 web nginx: 192.0.2.1 - -` + stamp + `"GET / HTTP/1.1" 200 5`,
		`web-1 | 192.0.2.1 - -` + stamp + `"GET / HTTP/1.1" 200 5`,
		`{"level":"info","ts":1772452800.75,"msg":"shutdown complete"}`,
		`{"logger":"http.log.error","ts":1772452800.75,"request":{"remote_ip":"::1","uri":"size"},"status":502}`,
		strings.Replace(caddyAccess, "1772452800.75", "NaN", 1),
		caddyAccess[:len(caddyAccess)-1],
		traefikAccess + traefikAccess,
	} {
		var p parser
		if e := p.parse([]byte(line)); e != nil {
			t.Errorf("%s\ngave %+v", line, e)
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
		if got := lookup(line, "b.c"); string(got) != want {
			t.Errorf("%s gave %q, want %q", line, got, want)
		}
	})
}
