//go:build system

// This file uses Jatah's internal test kit, so leave it out when you copy the example.

package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/launch"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestMain(m *testing.M) { proctest.Main(m, main) }

func TestASignalDrainsTheServerAndLeavesTheCluster(t *testing.T) {
	peer := testnode.Start(t, testnode.Config{Node: "peer", Bind: "127.0.0.1:0", Profile: "lan"})

	for _, signal := range []os.Signal{syscall.SIGTERM, os.Interrupt} {
		name := signal.String()
		t.Run(name, func(t *testing.T) {
			addrs := proctest.Addresses(t, 2)
			args := []string{"-http", addrs[0], "-admin", addrs[1]}
			env := []string{"JATAH_NODE=" + name, "JATAH_CLUSTER_BIND=127.0.0.1:0", "JATAH_CLUSTER_JOIN=" + peer.Addr()}
			p := proctest.StartMain(t, proc.Spec{
				Args: args, Env: env, Ready: proc.HTTPReady("http://" + addrs[1] + "/readyz"),
			})
			awaitState(t, peer, name, inspect.Alive)

			check(t, p.WaitReady(t.Context(), launch.TCPReady(addrs[0])))
			finish := beginRequest(t, addrs[0], "name=ada")
			check(t, p.Signal(signal))
			await(t, "the port is closed", func() bool { return launch.TCPReady(addrs[0])(t.Context()) != nil })
			awaitState(t, peer, name, inspect.Alive) // The running request still needs the node.
			want := http.StatusOK
			if got := finish(); got != want {
				t.Errorf("the running request got status %d, want %d", got, want)
			}
			awaitState(t, peer, name, inspect.Left)
			<-p.Ended()
			check(t, p.Err())
		})
	}
}

// beginRequest returns when a handler waits for the form of a request. finish sends the form and returns the status.
func beginRequest(t *testing.T, addr, form string) (finish func() int) {
	conn, err := net.Dial("tcp", addr)
	check(t, err)
	t.Cleanup(func() { conn.Close() })
	check(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	answers := bufio.NewReader(conn)
	send := func(text string) int {
		_, err := io.WriteString(conn, text)
		check(t, err)
		answer, err := http.ReadResponse(answers, nil)
		check(t, err)
		return answer.StatusCode
	}
	head := fmt.Sprintf("POST / HTTP/1.1\r\nHost: example\r\nExpect: 100-continue\r\n"+
		"Content-Type: application/x-www-form-urlencoded\r\nContent-Length: %d\r\n\r\n", len(form))
	if got := send(head); got != http.StatusContinue {
		t.Fatalf("status %d before the form was sent", got)
	}
	return func() int { return send(form) }
}

func awaitState(t *testing.T, peer *jatah.Node, name, state string) {
	t.Helper()
	await(t, "the cluster sees the example as "+state, func() bool {
		return slices.ContainsFunc(peer.Inspect().Info().Members, func(m inspect.MemberInfo) bool {
			return m.Name == name && m.State == state
		})
	})
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !done(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not true after a minute: %s", what)
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
