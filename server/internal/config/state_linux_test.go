package config

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/gofrs/flock"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/nodeerr"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// machine starts nodes in the default directories of one user. Only Linux has the address 127.0.0.2 by default.
type machine struct {
	*testing.T
	environ []string
}

func newMachine(t *testing.T) machine { return machine{t, []string{"XDG_STATE_HOME=" + t.TempDir()}} }

// config describes a server that has a host on port 8080.
func (m machine) config(name, host string) testnode.Config {
	cfg := mustLoad(m.T, write(m.T, filepath.Join(m.TempDir(), "jatah.yaml"), "node: "+name), m.environ)
	return testnode.Config{Node: name, HTTP: host + ":8080", StateDir: cfg.StateDirFor(host + ":8080")}
}

// serve starts such a server, and checks the name of its directory.
func (m machine) serve(name, host, want string) *jatah.Node {
	m.Helper()
	cfg := m.config(name, host)
	expect.Equal(m, "directory of "+name+" at "+host, filepath.Base(cfg.StateDir), want)
	return testnode.Open(m, cfg)
}

// serveFormer starts a server of f326d1ba, whose files have no address.
func (m machine) serveFormer(name string) *jatah.Node {
	cfg := mustLoad(m.T, write(m.T, filepath.Join(m.TempDir(), "jatah.yaml"), ""), m.environ)
	return testnode.Open(m, testnode.Config{Node: name, StateDir: cfg.Node.StateDir})
}

func TestServersOnOnePortOfTwoAddressesHaveTheirOwnDirectories(t *testing.T) {
	scale.SkipIfQuick(t)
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
}

// The neighbour has taken its lock, and has yet to write the file with its address.
func TestAServerStartsBesideANeighbourThatIsStillStarting(t *testing.T) {
	m := newMachine(t)
	dir := m.config("a", "127.0.0.1").StateDir
	expect.Is(t, "the directory", os.MkdirAll(dir, 0o700), nil)
	lock := flock.New(filepath.Join(dir, "a.lock"))
	expect.Is(t, "the neighbour's lock", lock.Lock(), nil)
	defer lock.Close()
	m.serve("a", "127.0.0.2", "127.0.0.2-8080")
}

// The predecessor has freed its port, and still finishes a request. A supervisor repeats the start until it succeeds.
func TestAnUpgradeThatDoesNotWaitKeepsTheState(t *testing.T) {
	m, api := newMachine(t), jatah.Limit{Name: "api", Rate: jatah.PerHour(5)}
	former := m.serveFormer("a")
	former.MustDefine(api)
	limittest.SetOverride(t, former, "api", jatah.Override{Key: "abuser", Block: true})

	early, err := testnode.TryOpen(t.Context(), m.config("a", "127.0.0.1"))
	if expect.Is(t, "a start beside the predecessor", err, nodeerr.ErrStateLocked); err == nil {
		early.Close()
	}
	former.Close()
	d := m.serve("a", "127.0.0.1", "8080").MustDefine(api).Take(t.Context(), "abuser", 1)
	expect.Equal(t, "the blocked key passes", d.OK, false)
}

func TestARunningNeighbourWithoutAnAddressKeepsItsState(t *testing.T) {
	m, api := newMachine(t), jatah.Limit{Name: "api", Rate: jatah.PerHour(5)}
	neighbour := m.serveFormer("a")
	neighbour.MustDefine(api)
	limittest.SetOverride(t, neighbour, "api", jatah.Override{Key: "abuser", Block: true})
	passes := func(n *jatah.Node) bool { return n.MustDefine(api).Take(t.Context(), "abuser", 1).OK }

	b := testnode.Open(t, m.config("b", "127.0.0.2"))
	expect.Equal(t, "the key passes at the new server", passes(b), true)
	b.Close()
	neighbour.Close()
	expect.Equal(t, "the key passes at the upgraded neighbour", passes(m.serve("a", "127.0.0.1", "8080")), false)
	expect.Equal(t, "the key passes after a restart", passes(testnode.Open(t, m.config("b", "127.0.0.2"))), true)
}

func TestAServerKeepsItsDirectoryUnlessAnotherCanHaveIt(t *testing.T) {
	scale.SkipIfQuick(t)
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
