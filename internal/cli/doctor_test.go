package cli

import (
	"crypto/tls"
	"encoding/json"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/testca"
)

func writeText(t *testing.T, path, text string, mode os.FileMode) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), mode); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, mode); err != nil { // whatever the umask
		t.Fatal(err)
	}
	return path
}

// freeAddress returns an unused address on loopback.
func freeAddress(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	return ln.Addr().String()
}

func TestDoctorTellsWhatTheClusterSays(t *testing.T) {
	const sick = `{"node":"n1","answered":["n1","n2"],"missing":["n3"],"findings":[` +
		`{"check":"packets","level":"problem","nodes":["n1","n2"],"problem":"UDP packets from n1 do not arrive at ` +
		`n2; TCP does.","advice":"Open UDP."},` +
		`{"check":"buffer","level":"note","nodes":["n\u001b1"],"problem":"n\u001b1 asked.","advice":"Set it."}]}`
	for _, c := range []struct {
		status int
		body   string
		code   int
		want   []string
	}{
		{200, `{"node":"n1","answered":["n1"],"missing":[],"findings":[]}`, 0,
			[]string{"asked n1 at http://127.0.0.1:", "1 of 1 nodes answered", "all is well"}},
		{200, sick, exitFailed, []string{"2 of 3 nodes answered, not n3",
			"problem (packets): UDP packets from n1 do not arrive at n2; TCP does.\n  Open UDP.",
			"note (buffer): n?1 asked.", "1 problem, 1 note"}},
		{200, strings.Replace(sick, "problem", "note", 1), 0, []string{"no problem, 2 notes"}},
		{200, `hello`, exitUsage, []string{"is not a diagnosis"}},
		{404, `{"detail":"There is nothing at \"/v1/doctor\""}`, exitUsage,
			[]string{"does not support doctor: check the address, or update"}},
		{503, `{"detail":"This node is joining the cluster."}`, exitFailed,
			[]string{"problem (members)", "This node is joining the cluster", "/readyz"}},
		{500, ``, exitUsage, []string{"500"}},
	} {
		node := &answering{status: c.status, body: c.body}
		server := httptest.NewServer(node)
		code, out, err := runCommand(nil, "doctor", "--addr", server.URL)
		if code != c.code || node.request != "GET /v1/doctor " {
			t.Errorf("%d %s: code %d, want %d, asked %q (%s%s)", c.status, c.body, code, c.code, node.request, out, err)
		}
		for _, w := range c.want {
			if !strings.Contains(out+err, w) || strings.Contains(out, "\x1b") {
				t.Errorf("%d %s: printed %q %q, want %q", c.status, c.body, out, err, w)
			}
		}
		if c.body == sick {
			code, out, _ := runCommand(nil, "doctor", "--addr", server.URL, "--json")
			var v visit
			if err := json.Unmarshal([]byte(out), &v); err != nil || code != exitFailed || v.Node != "n1" ||
				v.Addr != server.URL || len(v.Findings) != 2 || v.Missing[0] != "n3" {
				t.Errorf("code %d: %s (%v)", code, out, err)
			}
		}
		server.Close()
	}
	if code, _, err := runCommand(nil, "doctor", "--addr", freeAddress(t)); code != exitUsage ||
		!strings.Contains(err, "no answer") {
		t.Errorf("nobody there: code %d, %s", code, err)
	}
}

// A node that refuses a missing token or certificate must not be reported as down.
func TestDoctorIsToldNothing(t *testing.T) {
	dir := t.TempDir()
	node := httptest.NewServer(&answering{
		status: 401,
		body:   `{"type":"urn:jatah:problem:unauthorized","title":"x","status":401,"detail":"A token is needed."}`,
	})
	defer node.Close()
	addr := strings.TrimPrefix(node.URL, "http://")
	path := writeText(t, filepath.Join(dir, "jatah.yaml"),
		"http: "+addr+"\nnode: n1\nlimits: [{name: api, rate: 100/min}]\n", 0o600)
	code, out, err := runCommand(nil, "doctor", "--config", path)
	if code != exitFailed || err != "" || strings.Contains(out, "No node answers") ||
		!strings.Contains(out, "problem (members)") || !strings.Contains(out, "--token-file") {
		t.Errorf("code %d: %s%s", code, out, err)
	}
	code, out, _ = runCommand(nil, "doctor", "--config", path, "--json")
	var v visit
	if err := json.Unmarshal([]byte(out), &v); err != nil || code != exitFailed || v.Node != "" || v.Answered == nil ||
		v.Missing == nil || len(v.Findings) == 0 {
		t.Errorf("code %d: %s (%v)", code, out, err)
	}
	if code, _, err := runCommand(nil, "doctor", "--addr", node.URL); code != exitUsage ||
		!strings.Contains(err, "--token-file") {
		t.Errorf("asked alone: code %d, %s", code, err)
	}
	secure := httptest.NewTLSServer(&answering{status: 200})
	defer secure.Close()
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	if code, _, err := runCommand(nil, "doctor", "--addr", secure.URL); code != exitUsage ||
		!strings.Contains(err, "--ca") {
		t.Errorf("another authority: code %d, %s", code, err)
	}
	if code, _, err := runCommand(nil, "doctor", "--addr",
		strings.Replace(secure.URL, "https", "http", 1)); code != exitUsage || !strings.Contains(err, "https://") {
		t.Errorf("no TLS: code %d, %s", code, err)
	}
}

// A node that refuses the doctor is still running, so its ports are in use. The finding says what the node requires.
func TestDoctorOfANodeThatWantsMore(t *testing.T) {
	a := testca.New(t, t.TempDir(), "ca.pem")
	a.Sign("n1", time.Now().Add(time.Hour))
	pair, err := tls.LoadX509KeyPair(filepath.Join(a.Dir, "n1.pem"), filepath.Join(a.Dir, "n1-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	const well = `{"node":"n1","answered":["n1"],"missing":[],"findings":[]}`
	for name, c := range map[string]struct {
		status  int
		body    string
		tls     bool
		environ []string
		code    int
		want    string
	}{
		"token": {401, `{"detail":"This node wants a token."}`, false, nil, exitFailed,
			"give a token with --token-file"},
		"authority": {200, well, true, nil, exitFailed, "with --ca"},
		"TLS": {200, well, true, []string{"JATAH_CA=" + filepath.Join(a.Dir, "ca.pem")}, 0,
			"asked n1 at https://127.0.0.1:"},
		"not a diagnosis": {200, `hello`, false, nil, exitFailed, "is not a diagnosis"},
	} {
		server := httptest.NewUnstartedServer(&answering{status: c.status, body: c.body})
		server.Config.ErrorLog = log.New(io.Discard, "", 0)
		text := "http: " + server.Listener.Addr().String() + "\nlimits: [{name: a, rate: 1/s}]\n"
		if c.tls {
			server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
			server.StartTLS()
			text += "tls: {cert_file: n1.pem, key_file: n1-key.pem}\n"
		} else {
			server.Start()
		}
		path := writeText(t, filepath.Join(a.Dir, "jatah.yaml"), text, 0o600)
		code, out, errOut := runCommand(c.environ, "doctor", "--config", path)
		if code != c.code || !strings.Contains(out, c.want) || strings.Contains(out, "No node answers") ||
			strings.Contains(out, "listens on") {
			t.Errorf("%s: code %d, want %d and %q:\n%s%s", name, code, c.code, c.want, out, errOut)
		}
		server.Close()
	}
}

func TestHealth(t *testing.T) {
	status := http.StatusOK
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/readyz" && status != http.StatusOK {
			http.Error(w, `{"detail":"This node is joining the cluster."}`, status)
		}
	}))
	defer server.Close()
	if code, out, _ := runCommand(nil, "health", "--addr", server.URL); code != 0 || out != "ready\n" {
		t.Errorf("code %d, %q", code, out)
	}
	status = http.StatusServiceUnavailable
	if code, _, err := runCommand(nil, "health", "--addr", server.URL); code != exitFailed ||
		!strings.Contains(err, "joining") {
		t.Errorf("code %d, %q", code, err)
	}
	if code, out, _ := runCommand(nil, "health", "--live", "--addr", server.URL); code != 0 || out != "alive\n" {
		t.Errorf("code %d, %q", code, out)
	}
	if code, _, _ := runCommand(nil, "health", "--addr", freeAddress(t)); code != exitFailed {
		t.Errorf("nobody there: code %d", code)
	}
}

func TestLocalAddress(t *testing.T) {
	for listen, want := range map[string]string{
		"0.0.0.0:8080": "127.0.0.1:8080", ":8080": "127.0.0.1:8080", "[::]:8080": "127.0.0.1:8080",
		"10.0.0.1:80": "10.0.0.1:80", "[::1]:80": "[::1]:80",
		"127.0.0.1:0": "", "nonsense": "",
	} {
		if got := localAddress(listen); got != want {
			t.Errorf("%s: %q, want %q", listen, got, want)
		}
	}
}

// Text from other nodes cannot control the terminal or reverse a line. Letters of all languages stay.
func TestWhatOthersSayIsPrintable(t *testing.T) {
	for text, want := range map[string]string{
		"n1 über 節点":           "n1 über 節点",
		"a\x1b[2Jb\n\x7f":      "a?[2Jb??",
		"c1 \u009b2J":          "c1 ?2J", // CSI in one character
		"\u202etxt.exe\u2066x": "?txt.exe?x",
	} {
		if got := printable(text); got != want {
			t.Errorf("%q is printed as %q, want %q", text, got, want)
		}
	}
}
