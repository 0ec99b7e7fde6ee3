package accesslog

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

const collected = "2026-03-02T12:00:09.123456789Z"

func dockerLine(text string) string {
	line, _ := json.Marshal(map[string]string{"log": text, "stream": "stdout", "time": collected})
	return string(line)
}

func TestAWrappedLineReadsLikeABareOne(t *testing.T) {
	for _, c := range readable {
		want, _, _ := readAll(t, Options{Field: c.field}, c.line)
		quoted, _ := json.Marshal(c.line)
		half := len(c.line) / 2
		for _, log := range []string{
			dockerLine(c.line + "\n"),
			dockerLine(strings.Repeat(" ", dockerChunk)+c.line[:half]) + "\n" + dockerLine(c.line[half:]+"\n"),
			collected + " stdout F " + c.line,
			collected + " stdout P " + c.line[:half] + "\n" + collected + " stderr F\n" + collected + " stdout F " +
				c.line[half:],
			collected + " " + c.line,
			"[pod/web-5d9/nginx] " + collected + " " + c.line,
			"web-1  | " + c.line,
			"\x1b[36mweb-1  | \x1b[0m" + collected + " " + c.line,
			"\x1b[2Kweb-1  | " + c.line,
			"\x1b[2K" + c.line,
			"\x1b7\x1b[24;0H\x1b[2K\x1b8\x1b[?25h\x1b[36;1mweb-1  |\x1b[0m " + c.line,
			"Mar  2 12:00:09 web nginx: " + c.line,
			"2026-03-02T12:00:09+00:00 web caddy[41]: " + c.line,
			`{"_PID":"41","MESSAGE":` + string(quoted) + `}`,
		} {
			got, s, err := readAll(t, Options{Field: c.field}, log)
			if err != nil || s.Lines != 1 || *got[0] != *want[0] {
				t.Errorf("%s in %.50q: got %+v, %+v, %v", c.name, log, got, s, err)
			}
		}
	}
}

func TestLinesThatSyslogHasFoldedAreCounted(t *testing.T) {
	const host = "Mar  2 12:00:09 web "
	const request = `192.0.2.1 - -` + stamp + `"GET / HTTP/1.1" 200 5 "-" "curl/8"`
	const first, folded = host + "nginx: " + request + "\n", "message repeated 179 times"
	for log, want := range map[string]int{
		first + host + "nginx: " + folded + ": [ " + request + "]\n" + first:     181,
		first + host + "nginx: " + folded + ": [ " + request[:20] + "]":          180,
		first + host + "last " + folded:                                          180,
		first + host + "cron: done\n" + host + "cron: " + folded + ": [ done]":   1,
		first + strings.Replace(first, "curl/8", host+"nginx: "+folded+": [", 1): 2, // a client's header
	} {
		got, s, err := readAll(t, Options{}, log)
		if err != nil || len(got) != want || s.Lines-s.Unreadable != int64(want) {
			t.Errorf("%q: got %d requests, %+v, %v, want %d", log, len(got), s, err, want)
		}
	}
}

func TestACustomFormatMayDescribeTheLineOrItsWrapper(t *testing.T) {
	for _, format := range []string{
		`^(?P<time>\d+) (?P<address>\S+)`, `^\S+ stdout F (?P<time>\d+) (?P<address>\S+)`,
	} {
		got, _, err := readAll(t, Options{Format: format}, collected+" stdout F 1772452800 ::1")
		if err != nil || !got[0].Time.Equal(noon) {
			t.Errorf("%s: got %+v, %v", format, got, err)
		}
	}
}

func TestAnAddressIsAHostInALogWithHosts(t *testing.T) {
	const rest = ` 192.0.2.1 - -` + stamp + `"GET / HTTP/1.1" 200 5` + "\n"
	got, _, err := readAll(t, Options{}, "a.example"+rest+"203.0.113.9"+rest+"-"+rest)
	if err != nil || len(got) != 3 || got[1].Address != "192.0.2.1" {
		t.Errorf("got %+v, %v, want three requests of 192.0.2.1", got, err)
	}
}

func TestAnEscapedHeaderIsRead(t *testing.T) {
	const list = "198.51.100.1:4000, 10.0.0.1"
	for logged, want := range map[string]string{
		"198.51.100.1:4000,+10.0.0.1": list, "198.51.100.1:4000,%2010.0.0.1": list,
		"198.51.100.1%3A4000%2c%2010.0.0.1": list, `for=\x22[::1]\x22`: `for="[::1]"`, `for=\"[::1]\"`: `for="[::1]"`,
	} {
		got, _, err := readAll(t, Options{Format: `(?P<time>\S+) (?P<address>\S+) (?P<forwarded>\S+)`},
			fmt.Sprint(noon.Unix(), " ::1 ", logged))
		if err != nil {
			t.Fatal(err)
		}
		expect.Equal(t, logged, got[0].Forwarded, want)
	}
}

func TestALogOfAnotherSystemIsRead(t *testing.T) {
	log := lines(3, 0)
	utf16 := "\xff\xfe" + strings.Join(strings.Split(log, ""), "\x00") + "\x00"
	for _, saved := range []string{strings.ReplaceAll(log, "\n", "\r"), utf16, zipped(t, utf16)} {
		if got, _, err := readAll(t, Options{}, saved); err != nil || len(got) != 3 {
			t.Errorf("%.20q: got %d requests, %v, want 3", saved, len(got), err)
		}
	}
}
