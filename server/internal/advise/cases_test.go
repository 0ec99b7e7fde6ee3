package advise

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/sitelog"
)

// logLine is a request in the combined format of nginx, with X-Forwarded-For at the end.
type logLine struct {
	address, account, path, forwarded string
	second                            int
}

func logOf(n int, line func(i int) logLine) (log []byte) {
	for i := range n {
		l := line(i)
		at := sitelog.Start.Add(time.Duration(l.second) * time.Second).Format("02/Jan/2006:15:04:05 -0700")
		log = fmt.Appendf(log, `%s - %s [%s] "GET /%s HTTP/1.1" 200 5 "-" "curl" "%s"`+"\n",
			l.address, cmp.Or(l.account, "-"), at, l.path, cmp.Or(l.forwarded, "-"))
	}
	return log
}

func textOf(t *testing.T, r *Report) string {
	t.Helper()
	var text strings.Builder
	if err := r.WriteText(&text); err != nil {
		t.Fatal(err)
	}
	return text.String()
}

func TestEachWarningComesOnlyWhereItFits(t *testing.T) {
	// from gives 200 requests in 200 minutes.
	from := func(network string, addresses int, forwarded string) []byte {
		return logOf(200, func(i int) logLine {
			return logLine{address: fmt.Sprint(network, i%addresses), forwarded: forwarded, second: 60 * i}
		})
	}
	bursts := logOf(2000, func(i int) logLine {
		return logLine{address: fmt.Sprint("192.0.2.", i/10), second: i / 10 * 60}
	})
	reader := logOf(40, func(int) logLine { return logLine{address: "198.51.100.1"} })
	guesser := bytes.ReplaceAll(reader, []byte(" 200 "), []byte(" 401 "))
	// 20 programs send 10 requests a minute each, for half an hour.
	programs := logOf(6000, func(i int) logLine {
		return logLine{address: fmt.Sprint("198.51.100.", i%20), second: i / 20 * 6}
	})
	trusted := Options{TrustedProxies: []string{"10.0.0.0/8"}}
	for _, c := range []struct {
		name    string
		log     []byte
		options Options
		want    string
	}{
		{"plain", from("192.0.2.", 200, ""), Options{}, ""},
		{"private clients", from("10.0.0.", 200, ""), Options{}, ""},
		{"private proxies", from("10.0.0.", 2, ""), Options{}, "a few private addresses"},
		{"CDN", from("162.158.1.", 200, ""), Options{}, "networks of a CDN"},
		{"forwarded", from("192.0.2.", 200, "198.51.100.1"), Options{}, "X-Forwarded-For names another client"},
		{"second proxy", from("10.0.0.", 2, "192.0.2.1, 198.51.100.1"), trusted,
			"If 198.51.100.1 is such a proxy, add its network to --trusted-proxies"},
		{"header is rare", append(from("10.0.0.", 2, ""), from("10.0.0.", 2, "::2")[:1000]...), trusted,
			"without an address in X-Forwarded-For"},
		{"unused proxies", from("192.0.2.", 200, ""), trusted, "--trusted-proxies has no effect"},
		{"addresses as a key", from("192.0.2.", 200, "::1, ::2"), Options{Key: "forwarded"}, "use --trusted-proxies"},
		{"constant key", from("192.0.2.", 200, ""), Options{Key: "user_agent"}, `is "curl" in every request`},
		{"few users", from("192.0.2.", 50, ""), Options{}, "little data: 50 users"},
		{"one robot", from("192.0.2.", 1, ""), Options{}, "Every user stands out"},
		{"no accounts", from("192.0.2.", 200, ""), Options{Key: ByAccount}, "all count by address"},
		{"scanners", append(reader, from("192.0.2.", 200, "")...), Options{}, "pull the proposal down"},
		{"a guesser at the login", append(guesser, from("192.0.2.", 200, "")...), Options{}, ""},
		{"programs", append(programs, from("192.0.2.", 100, "")...), Options{}, "denies 20 of 120 users"},
		{"slow limit", bursts, Options{Limits: rulesOf(t, "5/min")}, ""},
		{"fast limit", bursts, Options{Limits: rulesOf(t, "5/s")}, "whole seconds"},
	} {
		got := strings.Join(adviceFor(t, c.log, c.options).Warnings, "\n")
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: warnings %q, want %q", c.name, got, c.want)
		}
	}
}

func TestAShortFloodStaysOutOfTheProposal(t *testing.T) {
	log := logOf(1250, func(i int) logLine {
		if i < 1000 {
			return logLine{address: "198.51.100.1"}
		}
		return logLine{address: fmt.Sprint("192.0.2.", i/5-200), second: i / 5}
	})
	r := adviceFor(t, log, Options{})
	expect.Equal(t, "proposal", r.Proposal.Limit, "5/min,burst=6")
	expect.Equal(t, "recovery", r.Proposal.Recovery, 72)
	expect.Equal(t, "kind of the flood", kindsOf(r)["198.51.100.1"], Heavy)
}

func TestATypoADayIsNoGuessing(t *testing.T) {
	for pause, want := range map[int]Kind{24 * 3600: "", 600: Failing} {
		log := logOf(100, func(i int) logLine { return logLine{address: "192.0.2.1", path: "login", second: i * pause} })
		log = bytes.ReplaceAll(log, []byte(" 200 "), []byte(" 401 "))
		if got := kindsOf(adviceFor(t, log, Options{}))["192.0.2.1"]; got != want {
			t.Errorf("a failure every %d s: %q, want %q", pause, got, want)
		}
	}
}

func TestKeysAreThoseOfTheMiddleware(t *testing.T) {
	addresses := []string{"2001:db8::1", "2001:db8::2", "2001:db8:0:1::1", "192.0.2.1", "::ffff:192.0.2.1"}
	r := adviceFor(t, logOf(len(addresses), func(i int) logLine { return logLine{address: addresses[i]} }),
		Options{Limits: rulesOf(t, "1/min")})
	expect.Equal(t, "users", r.Users, 3)
	expect.Equal(t, "denied keys", keysOf(r.Trials[1].MostDenied), []string{"192.0.2.1", "2001:db8::/64"})
}

func TestPathChoosesAPartOfTheSite(t *testing.T) {
	log := logOf(9, func(i int) logLine { return logLine{address: "192.0.2.1", path: fmt.Sprint(i%3, "/x")} })
	if r := adviceFor(t, log, Options{Path: "/1/"}); r.Requests != 3 {
		t.Errorf("%d requests, want 3", r.Requests)
	}
	if _, err := Run(sourcesOf(log), Options{Path: "/4/"}); !errors.Is(err, ErrNoRequests) {
		t.Errorf("error %v, want ErrNoRequests", err)
	}
}

func TestTheProposalForAPathHasItsOwnName(t *testing.T) {
	log := logOf(1, func(int) logLine { return logLine{address: "192.0.2.1", path: "login/#1"} })
	for prefix, name := range map[string]string{"": "site", "/": "site", "/login/": "login", "/login/#": "path"} {
		text := textOf(t, adviceFor(t, log, Options{Path: prefix}))
		if !strings.Contains(text, "--limit "+name+"=") || !strings.Contains(text, "name: "+name+"\n") {
			t.Errorf("path %q: the limit is not called %s in\n%s", prefix, name, text)
		}
	}
}

func TestHostileKeysAreEscapedAndStayApart(t *testing.T) {
	log := logOf(4, func(i int) logLine {
		return logLine{address: "192.0.2.1", account: fmt.Sprint("\x1b[2J\xff\u202e", strings.Repeat("x", 500), i%2)}
	})
	r := adviceFor(t, append(log, "oops\x1b[2J\n"...), Options{Key: ByAccount, Limits: rulesOf(t, "1/min")})
	text := textOf(t, r)
	escaped := utf8.ValidString(text) && !strings.ContainsAny(text, "\x1b\u202e")
	expect.Equal(t, "users", r.Users, 2)
	if !escaped || !strings.Contains(text, `access.log:5: oops\x1b[2J`) {
		t.Errorf("got %q, want escaped text that quotes line 5", text)
	}
}

func TestEveryRateAlgorithmIsReplayed(t *testing.T) {
	log := logOf(30, func(int) logLine { return logLine{address: "192.0.2.1"} })
	for limit, denied := range map[string]int64{
		"0/s":                                 30,
		"100/s+10/h":                          20,
		"10/min,algorithm=sliding_window":     20,
		"10/s,algorithm=leaky_bucket,queue=5": 24, // one passes at once, and five wait
	} {
		r := adviceFor(t, log, Options{Limits: rulesOf(t, limit)})
		if _, err := json.Marshal(r); err != nil || r.Trials[1].Requests != denied {
			t.Errorf("%s denies %d, want %d; error %v", limit, r.Trials[1].Requests, denied, err)
		}
	}
}
