package process

import (
	"net/http"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

// serveAtHome runs serve without a state_dir, for a user with that home directory.
func serveAtHome(t *testing.T, home, address string) *server {
	t.Helper()
	s := launchCommand(t, "env", "JATAH_STATE_DIR=", "STATE_DIRECTORY=", "XDG_STATE_HOME=", "HOME="+home,
		binary, "serve", "--log-format", "json", "--http", address, "--limit", "calls=1000/month")
	s.http = address
	return s
}

func TestARestartWithDefaultSettingsLosesNothing(t *testing.T) {
	besideOthers(t)
	home, addrs := t.TempDir(), proctest.Addresses(t, 2)
	s := serveAtHome(t, home, addrs[0])
	s.waitReady()
	s.expect("POST", "/v1/take", `{"limit":"calls","key":"acme","cost":1000}`, http.StatusOK, "")
	expectCommand(t, 0, "mallory", "block", "--addr", s.http, "calls", "mallory")
	expectCommand(t, 0, "vip", "override", "--addr", s.http, "calls", "vip", "5000/month", "--permanent")
	expectCommand(t, 0, "login", "limits", "--addr", s.http, "--put", configFile(t, "{name: login, rate: 5/h}"))
	terminate(t, s)

	neighbour := serveAtHome(t, home, addrs[1])
	neighbour.waitReady()
	neighbour.expect("POST", "/v1/take", `{"limit":"calls","key":"acme","cost":500}`, http.StatusOK, "")

	s = serveAtHome(t, home, addrs[0])
	s.waitReady()
	s.expect("POST", "/v1/take", `{"limit":"calls","key":"acme","cost":500}`, http.StatusTooManyRequests, "")
	s.expect("POST", "/v1/take", `{"limit":"calls","key":"mallory"}`, http.StatusTooManyRequests, "")
	s.expect("POST", "/v1/take", `{"limit":"calls","key":"vip","cost":2000}`, http.StatusOK, "")
	s.expect("POST", "/v1/take", `{"limit":"login","key":"ada"}`, http.StatusOK, "")
}

func TestAServerThatCannotSaveItsStateNamesBothWaysOut(t *testing.T) {
	besideOthers(t)
	for _, home := range []string{"", filepath.Join(configFile(t, ""), "below-a-file")} {
		s := serveAtHome(t, home, proctest.Addresses(t, 1)[0])
		expect.Equal(t, "exit code", s.exitCode(), exitFailed)
		if !expect.InOrder(s.Log(), "state_dir: DIRECTORY ... state_dir: none") {
			t.Errorf("with the home %q, serve said %q", home, s.Log())
		}
	}
}

func TestServersOnOnePortOfTwoAddressesShareNoState(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs the address 127.0.0.2")
	}
	besideOthers(t)
	home, address := t.TempDir(), proctest.Addresses(t, 1)[0]
	first := serveAtHome(t, home, address)
	first.waitReady()
	expectCommand(t, 0, "mallory", "block", "--addr", first.http, "calls", "mallory")
	second := serveAtHome(t, home, strings.Replace(address, "127.0.0.1", "127.0.0.2", 1))
	second.waitReady()
	second.expect("POST", "/v1/take", `{"limit":"calls","key":"mallory"}`, http.StatusOK, "")
}
