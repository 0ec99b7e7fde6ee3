package process

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// secretFiles returns a function that creates or replaces a file of secrets, and returns its path.
func secretFiles(t *testing.T) func(name string, secrets ...string) string {
	dir := t.TempDir()
	return func(name string, secrets ...string) string {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file+".new", []byte(strings.Join(secrets, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(file+".new", file); err != nil {
			t.Fatal(err)
		}
		return file
	}
}

// A node without seeds and with another first secret starts its own cluster. When the older cluster finds it, the node
// restarts within its process and joins.
func TestANodeThatBeganApartJoinsTheOthers(t *testing.T) {
	besideOthers(t)
	a, b := newSecret(), newSecret()
	write := secretFiles(t)
	place := lastingPorts(t, 1)[0]
	old := startServer(t, "--node", "n1", "--bind", "127.0.0.1:0", "--join", place, "--secret-file",
		write("old", a, b), "--limit", "api=10/s")
	old.waitReady()
	apart := startServer(t, "--node", "n2", "--bind", place, "--secret-file", write("apart", b),
		"--limit", "api=10/s")
	apart.waitReady() // if n1 reached it any sooner, it would simply join
	write("apart", b, a)
	entry := apart.waitLog("restarting to join the older cluster")
	if entry["member"] != "n1" || entry["address"] != old.bind {
		t.Errorf("%v", entry)
	}
	wait(t, "two members being seen", func() bool { return len(old.members("alive")) == 2 })
	terminate(t, apart)
	terminate(t, old)
}

// A node that restarts within its process uses the reloaded secrets. The others would reject its original ones.
func TestANodeThatStartsAgainHasWhatItWasGivenSince(t *testing.T) {
	besideOthers(t)
	a, b, c := newSecret(), newSecret(), newSecret()
	write := secretFiles(t)
	old := startServer(t, "--node", "n1", "--bind", "127.0.0.1:0", "--secret-file", write("old", a),
		"--limit", "api=10/s")
	old.waitReady()
	apart := startServer(t, "--node", "n2", "--bind", "127.0.0.1:0", "--secret-file", write("apart", b),
		"--limit", "api=10/s")
	apart.waitReady()
	write("old", c)
	write("apart", c)
	old.waitLog("secrets changed")
	apart.waitLog("secrets changed")
	between := startServer(t, "--node", "n3", "--bind", "127.0.0.1:0", "--join", old.bind+","+apart.bind,
		"--secret-file", write("between", c), "--limit", "api=10/s")
	apart.waitLog("restarting to join the older cluster")
	wait(t, "three members being seen", func() bool { return len(old.members("alive")) == 3 })
	terminate(t, between)
	terminate(t, apart)
	terminate(t, old)
}
