package clientip

import (
	"bytes"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/logging"
)

var quiet = slog.New(slog.DiscardHandler)

// logged returns a logger and a function that returns its lines.
func logged() (*slog.Logger, func() []string) {
	var buf bytes.Buffer
	log := logging.Direct(slog.New(slog.NewTextHandler(&buf, nil))) // a queued line could come after the check
	return log, func() []string {
		return strings.FieldsFunc(buf.String(), func(c rune) bool { return c == '\n' })
	}
}

func TestWarnings(t *testing.T) {
	const none, ten = "", "10.0.0.0/8"
	const rounds = 3 // each line comes once, however many requests cause it
	bare := func(peer string, n int) []*http.Request { return slices.Repeat([]*http.Request{request(peer, "")}, n) }
	// numbered returns requests in whose peer and X-Forwarded-For the letter N is the request's number.
	numbered := func(peer, value string) (all []*http.Request) {
		for i := range 30 {
			n := strings.NewReplacer("N", strconv.Itoa(i))
			all = append(all, request(n.Replace(peer), forwardedFor, n.Replace(value)))
		}
		return all
	}
	for _, c := range []struct {
		what    string
		trusted string
		header  string // configured
		reqs    []*http.Request
		says    []string // parts of the only line; none: no line
	}{
		{"a tunnel on the same machine", none, "",
			[]*http.Request{request("127.0.0.1:1", "CF-Connecting-IP", "203.0.113.9")},
			[]string{
				"level=WARN", "trusted_proxies", "peer=127.0.0.1", "header=Cf-Connecting-Ip", "no proxy is trusted",
				"library=jatah",
			}},
		{"a developer with curl", none, "", bare("127.0.0.1:1", trialRequests/rounds), nil},
		{"a proxy that sends nothing", none, "", bare("[::1]:1", trialRequests/rounds+1),
			[]string{"trusted_proxies", "peer=::1"}},
		{"a private network", none, "", []*http.Request{request("192.168.0.1:1", ""), request("172.16.0.1:1", "")},
			[]string{"trusted_proxies", "peer=192.168.0.1"}},
		{"a unique local network", none, "", []*http.Request{request("[fd00::1]:1", "")}, []string{"peer=fd00::1"}},
		{"link-local", none, "", []*http.Request{request("[fe80::1%eth0]:1", "")}, []string{"peer=fe80::1"}},
		{"shared address space", none, "", []*http.Request{request("100.64.0.1:1", "")}, []string{"peer=100.64.0.1"}},
		{"mapped", none, "", []*http.Request{request("[::ffff:10.0.0.5]:1", "")}, []string{"peer=10.0.0.5"}},
		{"a unix socket", none, "", []*http.Request{request("@", "X-Real-IP", "203.0.113.9")},
			[]string{"add unix", "header=X-Real-Ip"}},
		{"within the process", none, "", bare("bufconn", 1), []string{"add unix"}},
		{"within the process, and trusted", "unix", "",
			[]*http.Request{request("bufconn", forwardedFor, "203.0.113.9"), request("pipe", forwardedFor, "::1")}, nil},
		{"another transport", "unix", "", []*http.Request{request("vm(3):1024", forwardedFor, "203.0.113.9")},
			[]string{"the number of your proxies"}},
		{"another transport, and trusted", "1", "",
			[]*http.Request{request("vm(3):1024", forwardedFor, "203.0.113.9")}, nil},
		{"visitors from outside", none, "",
			[]*http.Request{request("203.0.113.9:1", "X-Forwarded-For", "6.6.6.6"), request("[2001:db8::1]:1", "")},
			nil},
		{"trusted", ten, "",
			[]*http.Request{request("10.0.0.5:1", "X-Forwarded-For", "203.0.113.9"), request("10.0.0.5:1", "")}, nil},
		{"clients from inside, besides a proxy", ten, "", []*http.Request{request("127.0.0.1:1", "")}, nil},
		{"a proxy that was forgotten", ten, "",
			[]*http.Request{request("172.17.0.1:1", "X-Forwarded-For", "203.0.113.9")},
			[]string{"trusted_proxies", "peer=172.17.0.1", "header=X-Forwarded-For"}},
		{"the wrong header", ten, "Forwarded",
			[]*http.Request{request("10.0.0.5:1", ""), request("10.0.0.5:1", "X-Forwarded-For", "203.0.113.9")},
			[]string{"level=WARN", "choose a header", "peer=10.0.0.5", "header=Forwarded", "has=X-Forwarded-For"}},
		{"none, and clients in a private network", "none", "", bare("10.0.0.5:1", 1), nil},
		{"none, and a proxy", "none", "", []*http.Request{request("10.0.0.5:1", forwardedFor, "203.0.113.9")},
			[]string{"JATAH_TRUSTED_PROXIES", "peer=10.0.0.5"}},
		{"none, and the application sets RemoteAddr", "none", "", numbered("198.51.100.N", "198.51.100.N"), nil},
		{"the right number", "1", "", append(numbered("10.0.0.5", "198.51.100.N"), bare("10.0.0.5:1", 1)...), nil},
		{"a number that is too low", "1", "", numbered("10.0.0.5", "198.51.100.N, 192.0.2.80"),
			[]string{"raise the number in trusted_proxies", "address=192.0.2.80"}},
		{"a number that is too low, and a proxy that overwrites", "1", "", numbered("10.0.0.5", "192.0.2.80"),
			[]string{"one address", "raise the number in trusted_proxies"}},
		{"a number that is too high", "2", "", []*http.Request{request("10.0.0.5:1", forwardedFor, "203.0.113.9")},
			[]string{"lower the number in trusted_proxies", "entries=1"}},
	} {
		log, lines := logged()
		var proxies []string
		if c.trusted != "" {
			proxies = []string{c.trusted}
		}
		cfg, err := ParseTrust(proxies)
		if err != nil {
			t.Fatal(err)
		}
		cfg.Header, cfg.Logger = c.header, log
		r, err := New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		for range rounds {
			for _, req := range c.reqs {
				clientOf(r, req)
			}
		}
		got := lines()
		if c.says == nil {
			if len(got) != 0 {
				t.Errorf("%s: %q, want silence", c.what, got)
			}
			continue
		}
		if len(got) != 1 {
			t.Errorf("%s: %d lines: %q, want one", c.what, len(got), got)
			continue
		}
		for _, part := range c.says {
			if !strings.Contains(got[0], part) {
				t.Errorf("%s: %q, want %q in it", c.what, got[0], part)
			}
		}
		if strings.Contains(got[0], "203.0.113.9") {
			t.Errorf("%s: %q shows what a header held", c.what, got[0])
		}
	}
}

func TestTheDefaultLoggerIsUsed(t *testing.T) {
	log, lines := logged()
	before := slog.Default()
	defer slog.SetDefault(before)
	slog.SetDefault(log)
	r, err := New(Config{})
	if err != nil {
		t.Fatal(err)
	}
	clientOf(r, request("10.0.0.5:1", ""))
	if got := lines(); len(got) != 1 || !strings.Contains(got[0], "trusted_proxies") {
		t.Errorf("log = %q, want one line about trusted_proxies", got)
	}
}

func TestOneWarningWhoeverComesFirst(t *testing.T) {
	log, lines := logged()
	r, err := New(Config{Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range 100 {
				clientOf(r, request("127.0.0.1:1", "X-Forwarded-For", "203.0.113.9"))
			}
		})
	}
	all.Wait()
	if got := lines(); len(got) != 1 {
		t.Errorf("%d lines: %q", len(got), got)
	}
}
