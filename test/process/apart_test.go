package process

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/proc/proctest"
)

// A node without seeds and with another first secret starts its own cluster. When the older cluster finds it, the node
// restarts within its process and joins.
func TestANodeThatBeganApartJoinsTheOthers(t *testing.T) {
	besideOthers(t)
	a, b := newSecret(), newSecret()
	dir := t.TempDir()
	place := proctest.Addresses(t, 1)[0]
	old := startWithSecret(t, dir, "n1", a+"\n"+b, "--bind", "127.0.0.1:0", "--join", place)
	old.waitReady()
	apart := startWithSecret(t, dir, "n2", b, "--bind", place)
	apart.waitReady() // if n1 reached it any sooner, it would simply join
	writeFile(t, dir, "n2", b+"\n"+a)
	entry := apart.waitLog("restarting to join the older cluster")
	expect.Equal(t, "member in the log", entry["member"], "n1")
	expect.Equal(t, "address in the log", entry["address"], any(old.bind))
	wait(t, "two members being seen", func() bool { return len(old.members("alive")) == 2 })
	terminate(t, apart, old)
}

// A node that restarts within its process uses the reloaded secrets. The others would reject its original ones.
func TestANodeThatStartsAgainHasWhatItWasGivenSince(t *testing.T) {
	besideOthers(t)
	a, b, c := newSecret(), newSecret(), newSecret()
	dir := t.TempDir()
	old := startWithSecret(t, dir, "n1", a, "--bind", "127.0.0.1:0")
	old.waitReady()
	apart := startWithSecret(t, dir, "n2", b, "--bind", "127.0.0.1:0")
	apart.waitReady()
	writeFile(t, dir, "n1", c)
	writeFile(t, dir, "n2", c)
	old.waitLog("secrets changed")
	apart.waitLog("secrets changed")
	between := startWithSecret(t, dir, "n3", c, "--bind", "127.0.0.1:0", "--join", old.bind+","+apart.bind)
	apart.waitLog("restarting to join the older cluster")
	wait(t, "three members being seen", func() bool { return len(old.members("alive")) == 3 })
	terminate(t, between, apart, old)
}
