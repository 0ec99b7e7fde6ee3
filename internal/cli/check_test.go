package cli

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func checkFile(t *testing.T, content string) (code int, out, err string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "jatah.yaml")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return runCommand(nil, "check", path)
}

func TestCheckRefusesWhatServeCannotDo(t *testing.T) {
	for flags, want := range map[string]string{
		"--http *:8080":                  "write 0.0.0.0:8080",
		"--http 10.0.0.256:80":           "is not an address",
		"--http ${HOST}:80":              "is not an address",
		"--http a..b:80":                 "is not an address",
		"--bind [localhost]:80":          "is not an address",
		"--http 198.51.100.77:80":        "198.51.100.77:80",
		"--bind 224.0.0.1:80":            "multicast",
		"--bind localhost:8080":          "same port as http",
		"--http :7946":                   "same port as cluster.bind",
		"--advertise 0.0.0.0":            "is not an address",
		"--advertise ::":                 "is not an address",
		"--advertise :7946":              "is not an address",
		"--advertise n1:99999":           "is not an address",
		"--bind :7946 --advertise [::1]": "loopback",
		"--join http://n1:7946":          "is not an address",
		"--sync-interval 1d":             "too long",
		"--join n1:0":                    "is not an address",
		"--join fd00::1:7946":            "is not an address",
		"--join dns+srv://":              "is not an address",
		"--node n\u200b1":                "is not a valid name",
		"--state-dir main.go":            "state_dir: cannot write",
		"--state-dir main.go/state":      "state_dir: cannot write",
	} {
		code, out, err := runCommand(nil, strings.Fields("check --insecure "+flags)...)
		if code != exitFailed || out != "" || !strings.Contains(err, want) {
			t.Errorf("%s: code %d, out %q, err %q; want %q", flags, code, out, err, want)
		}
	}
}

func TestCheckAcceptsWhatServeCanDo(t *testing.T) {
	absent := filepath.Join(t.TempDir(), "absent")
	for _, flags := range [][]string{
		{"--http", ":0", "--bind", ":0"},
		{"--advertise", "fd00::1"}, // behind NAT
		{"--join", "n1,3f2a:1,10-0-0-1,my_app.svc.:7946,[fd00::1],10.0.0.1,dns+srv://_jatah._udp.example.org"},
		{"--state-dir", filepath.Join(absent, "state")},
	} {
		if code, _, err := runCommand(nil, append([]string{"check", "--insecure"}, flags...)...); code != 0 {
			t.Errorf("%q: %s", flags, err)
		}
	}
	if left, _ := os.ReadDir(filepath.Dir(absent)); len(left) > 0 {
		t.Errorf("check has left %v behind", left)
	}
}

func TestCheckWorksForVariablesAlone(t *testing.T) {
	code, out, err := runCommand([]string{"JATAH_LIMITS=api=0.5/s+1e+06/day"}, "check")
	if code != 0 || !strings.Contains(out, "limit api: 1/2s and 1000000/d, burst 1") {
		t.Errorf("code %d, out %q, err %q", code, out, err)
	}
	if code, _, err := runCommand([]string{"JATAH_LIMITS=api=5000/60"}, "check"); code != exitFailed {
		t.Errorf("code %d, err %q", code, err)
	}
}

func TestAnEmptyFileWarns(t *testing.T) {
	for content, warns := range map[string]bool{
		"": true, " \r\n": true, "# a\n": true, "--- # a\n": true, "\ufeff": true, "{}": true, "limits: []": false,
	} {
		if code, out, err := checkFile(t, content); code != 0 || strings.Contains(out, "is empty") != warns {
			t.Errorf("%q: code %d, out %q, err %q", content, code, out, err)
		}
	}
}

func TestDurationsHaveOneGrammar(t *testing.T) {
	const file = `
cluster: {grace: X, ask_timeout: X}
limits:
  - {name: a, rate: 5/X}
  - {name: b, algorithm: concurrency, max: 2, ttl: X}
  - {name: c, algorithm: leaky_bucket, rate: 1/s, max_wait: X}
  - {name: d, algorithm: burst_average, rate: 2/s, burst_rate: 8/s, burst_threshold: 1/s, burst_time: X}
edge:
  rules: [{name: r, use: [{limit: a, key: address}], pause: {base: X, max: X, forget: X}, answer: {jitter: X}}]
`
	for text, want := range map[string]string{"1d": "24h0m0s", "90m": "1h30m0s", "1.5h": "1h30m0s", "1min": "1m0s"} {
		if _, out, err := checkFile(t, strings.ReplaceAll(file, "X", text)); strings.Count(out, want) < 3 {
			t.Errorf("%s in a file: %s%s", text, out, err)
		}
		limit := "b=algorithm=concurrency,max=2,ttl=" + text
		_, out, err := runCommand([]string{"JATAH_CLUSTER_GRACE=" + text}, "check", "--limit", limit)
		if !strings.Contains(out, want) {
			t.Errorf("%s in a variable and a limit: %s%s", text, out, err)
		}
		for _, command := range []string{"top --watch", "demo --duration", "math --within", "math --burst-time"} {
			if code, _, err := runCommand(nil, append(strings.Fields(command), text, "-h")...); code != 0 {
				t.Errorf("%s %s: %s", command, text, err)
			}
		}
	}
}

func TestCheckReadsTheDirectoryToo(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "jatah.yaml")
	write := func(path, content string) {
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644))
		if err != nil {
			t.Fatal(err)
		}
	}
	limits := filepath.Join(dir, "d")
	write(file, "limits_dir: d\n"+"limits:\n  - name: api\n    rate: 5/min\n")
	write(filepath.Join(limits, "README"), "")
	if code, out, text := runCommand(nil, "check", file); code != 0 ||
		!strings.Contains(out, "limits also from "+limits+": no files yet\n") {
		t.Errorf("code %d, %q, %q", code, out, text)
	}
	write(filepath.Join(limits, "a.yaml"), "limits: [{name: a, rate: 1/s}]\n")
	write(filepath.Join(limits, "b.yml"), "limits: []\n")
	if code, out, text := runCommand(nil, "check", file); code != 0 ||
		!strings.Contains(out, "limits also from "+limits+": a.yaml, b.yml\n") ||
		!strings.Contains(out, "limit a: 1/s") {
		t.Errorf("code %d, %q, %q", code, out, text)
	}
	write(filepath.Join(limits, "b.yml"), "limits:\n  - name: api\n    rate: 5/min\n")
	if code, _, text := runCommand(nil, "check", file); code != exitFailed || !strings.Contains(text, "b.yml:2:5: ") ||
		!strings.Contains(text, "line 3 of "+file) {
		t.Errorf("code %d, %q", code, text)
	}
}
