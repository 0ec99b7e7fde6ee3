//go:build unix

package clients

import (
	"flag"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/launch"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

var detours = flag.Bool("detours", false, "run TestDetours, which also needs nginx, HAProxy and Caddy")

// A relay is a proxy with one port for each node.
type relay struct {
	program    string
	args       []string // FILE is the configuration
	head, tail string
	node       string // a format for the port's address and the node's
}

const nginxHead = `daemon off; master_process off; pid pid; events {}
http { access_log off; client_body_temp_path b; proxy_temp_path p; fastcgi_temp_path f; uwsgi_temp_path u;
scgi_temp_path s;
`

var nginxArgs = []string{"-e", "stderr", "-p", "DIR", "-c", "FILE"}

var relays = map[string]relay{
	"nginx drops the upgrade": {
		program: "nginx", args: nginxArgs, head: nginxHead, tail: "}",
		node: "server { listen %s; location / { proxy_pass http://%s; } }\n",
	},
	"nginx passes the upgrade": {
		program: "nginx", args: nginxArgs, tail: "}",
		head: nginxHead + `proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade;
proxy_set_header Connection upgrade;
`,
		node: "server { listen %s; location / { proxy_pass http://%s; } }\n",
	},
	"HAProxy": {
		program: "haproxy", args: []string{"-db", "-f", "FILE"},
		head: "global\n maxconn 2000\ndefaults\n mode http\n timeout connect 5s\n timeout client 1m\n timeout server 1m\n",
		node: "listen %[1]s\n bind %[1]s\n server node %[2]s\n",
	},
}

// start returns the address of the proxy for each node.
func (r relay) start(t *testing.T, nodes []string) []string {
	ports, _ := r.run(t, nodes)
	return ports
}

func (r relay) run(t *testing.T, nodes []string) ([]string, *proc.Process) {
	program, err := exec.LookPath(r.program)
	check(t, err)
	dir, ports, config := t.TempDir(), proctest.Addresses(t, len(nodes)), r.head
	for i, node := range nodes {
		config += fmt.Sprintf(r.node, ports[i], node)
	}
	here := strings.NewReplacer("DIR", dir, "FILE", proctest.WriteFile(t, dir, "proxy.conf", config+r.tail))
	spec := proc.Spec{Program: program, Ready: launch.TCPReady(ports[len(ports)-1])}
	for _, arg := range r.args {
		spec.Args = append(spec.Args, here.Replace(arg))
	}
	return ports, proctest.Start(t, spec)
}

// TestDetours runs the scenarios where a stream passes a proxy, or where there is none to be had.
func TestDetours(t *testing.T) {
	if !*detours {
		t.Skip("needs -detours")
	}
	program := buildNode(t)
	// Behind a proxy, a node that is down looks different: the port stays open, and the proxy responds.
	withoutFaults := slices.DeleteFunc(slices.Clone(scenarios), func(s scenario) bool { return s.fault != nil })
	for name, r := range relays {
		t.Run(name, func(t *testing.T) { playAll(t, program, withoutFaults, r.start) })
	}
	t.Run("reloads", func(t *testing.T) { playAll(t, program, reloads, nil) })
	t.Run("the last release", func(t *testing.T) {
		released := slices.DeleteFunc(slices.Clone(scenarios), func(s scenario) bool { return s.unreleased })
		playAll(t, proctest.BuildLastRelease(t, "../../.."), released, nil)
	})
}
