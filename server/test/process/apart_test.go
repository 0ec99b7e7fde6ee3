package process

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// A node without seeds and with another secret starts its own cluster. When it meets the older cluster, it restarts
// within its process and joins. It uses the reloaded secrets, because the others would reject its original ones.
func TestANodeThatBeganApartJoinsWithItsReloadedSecret(t *testing.T) {
	scale.SkipIfSmall(t)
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
	entry := apart.waitLog("restarting to join the older cluster")
	older := map[any]string{"n1": old.bind, "n3": between.bind}
	expect.Equal(t, "address of the member in the log", entry["address"], any(older[entry["member"]]))
	wait(t, "three members being seen", func() bool { return len(old.members("alive")) == 3 })
	terminate(t, between, apart, old)
}
