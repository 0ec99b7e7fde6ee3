package process

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/testca"
	"github.com/jatah-io/jatah/server/internal/dashboard"
)

// dialRedis returns a function that sends a command, and looks for a text in its reply of one line.
func dialRedis(t *testing.T, address string, secure *tls.Config) func(command, want string) {
	conn, err := tls.Dial("tcp", address, secure)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	replies := bufio.NewReader(conn)
	return func(command, want string) {
		t.Helper()
		fmt.Fprintf(conn, "%s\r\n", command)
		if got, err := replies.ReadString('\n'); !strings.Contains(got, want) {
			t.Fatalf("%s: got %q, %v; want %q", command, got, err, want)
		}
	}
}

func TestRedisPortOfARunningNode(t *testing.T) {
	besideOthers(t)
	a := testca.New(t, t.TempDir(), "ca.pem")
	a.Sign("n1", time.Now().Add(time.Hour))
	const tail = "-0123456789abcdef0123456789"
	file := func(name, content string) string {
		return writeFile(t, a.Dir, name, strings.ReplaceAll(content, "...", tail))
	}
	file("tokens", "tokens: [{name: a, role: take, token: app...}, {name: b, role: read, token: reader...},"+
		" {name: c, role: take, token: scoped..., limits: [api]}]")
	s := launch(t, "--http", "127.0.0.1:0", "--config", file("jatah.yaml",
		"redis: {bind: 127.0.0.1:0}\ntokens_file: tokens\ntls: {cert_file: n1.pem, key_file: n1-key.pem}\n"))
	s.http, _ = s.waitLog("answering HTTP")["http"].(string)
	address, _ := s.waitLog("answering Redis")["redis"].(string)
	s.waitLog("ready")

	secure := &tls.Config{RootCAs: a.Pool()}
	expect := dialRedis(t, address, secure)
	expect("INCR n", "-NOAUTH")
	expect("AUTH wrong"+tail, "-WRONGPASS")
	expect("AUTH reader"+tail, "lacks the role take")
	expect("AUTH scoped"+tail, "for some limits only")
	expect("AUTH app"+tail, "+OK")
	expect("INCR n", ":1")
	expect("SUBSCRIBE news", "-ERR unknown command")

	transport := &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}
	web := http.Client{Transport: transport, Timeout: time.Minute}
	for path, want := range map[string]string{
		"/metrics":       `(?s)redis_commands_total 7\n.*redis_connections 1\n.*"WRONGPASS"} 3\n.*redis_keys 1\n`,
		"/v1/doctor":     `SUBSCRIBE.*Connections: 1. Commands since the start: 7. Errors: 5.*WRONGPASS`,
		dashboard.Stream: `"redis":{"connections":1,`,
	} {
		request, _ := http.NewRequest("GET", "https://"+s.http+path, nil)
		request.Header.Set("Authorization", "Bearer reader"+tail)
		response, err := web.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		if !regexp.MustCompile(want).MatchReader(bufio.NewReader(response.Body)) {
			t.Errorf("%s (%s) lacks %s", path, response.Status, want)
		}
		response.Body.Close()
	}

	file("tokens", "tokens: [{name: a, role: take, token: new...}]")
	s.signal(syscall.SIGHUP)
	s.waitLog("configuration reloaded")
	expect("INCR n", "-NOAUTH")
	expect = dialRedis(t, address, secure)
	expect("AUTH default new"+tail, "+OK")
	expect("INCR n", ":2")
	expect("CLUSTER SLOTS", "cluster support disabled")
	terminate(t, s)
	if strings.Contains(s.Log(), tail) {
		t.Error("the log shows a token")
	}
}
