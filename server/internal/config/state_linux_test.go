package config

import (
	"path/filepath"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/test/kit/expect"
	"github.com/jatah-io/jatah/test/kit/testnode"
)

// machine starts nodes in the default directories of one user. Only Linux has the address 127.0.0.2 by default.
type machine struct {
	*testing.T
	environ []string
}

func newMachine(t *testing.T) machine { return machine{t, []string{"XDG_STATE_HOME=" + t.TempDir()}} }

// serve starts a server that has a host on port 8080, and checks the name of its directory.
func (m machine) serve(name, host, want string) *jatah.Node {
	m.Helper()
	cfg := mustLoad(m.T, write(m.T, filepath.Join(m.TempDir(), "jatah.yaml"), "node: "+name), m.environ)
	dir := cfg.StateDirFor(host + ":8080")
	expect.Equal(m, "directory of "+name+" at "+host, filepath.Base(dir), want)
	return testnode.Open(m, testnode.Config{Node: name, HTTP: host + ":8080", StateDir: dir})
}

// serveFormer starts a server of f326d1ba, whose files have no address.
func (m machine) serveFormer(name string) *jatah.Node {
	cfg := mustLoad(m.T, write(m.T, filepath.Join(m.TempDir(), "jatah.yaml"), ""), m.environ)
	return testnode.Open(m, testnode.Config{Node: name, StateDir: cfg.Node.StateDir})
}

func TestServersOnOnePortOfTwoAddressesHaveTheirOwnDirectories(t *testing.T) {
	for _, second := range []string{"a", "b"} {
		for _, firstRuns := range []bool{true, false} {
			m := newMachine(t)
			first := m.serve("a", "127.0.0.1", "8080")
			if !firstRuns {
				first.Close()
			}
			m.serve(second, "127.0.0.2", "127.0.0.2-8080").Close()
			first.Close()
			m.serve(second, "127.0.0.2", "127.0.0.2-8080")
			m.serve("a", "127.0.0.1", "8080")
		}
	}
	m := newMachine(t)
	m.serveFormer("a")
	m.serve("a", "127.0.0.2", "127.0.0.2-8080")
}

func TestAServerKeepsItsDirectoryUnlessAnotherCanHaveIt(t *testing.T) {
	m := newMachine(t)
	m.serveFormer("a").Close()
	m.serve("a", "127.0.0.1", "8080").Close()
	m.serve("renamed", "127.0.0.1", "8080").Close()
	m.serve("renamed", "[::]", "8080").Close()
	m.serve("renamed", "192.0.2.1", "8080").Close()
	m.serve("container", "127.0.0.1", "8080").Close() // the machine no longer has the former address

	m = newMachine(t) // two servers have shared the directory, and are upgraded one at a time
	a, b := m.serveFormer("a"), m.serveFormer("b")
	a.Close()
	m.serve("a", "127.0.0.1", "8080")
	b.Close()
	m.serve("b", "127.0.0.2", "8080")

	m = machine{t, []string{"STATE_DIRECTORY=" + filepath.Join(t.TempDir(), "volume")}}
	m.serve("a", "127.0.0.1", "volume").Close()
	m.serve("b", "127.0.0.2", "volume")
}
