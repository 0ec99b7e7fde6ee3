//go:build system

package process

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

// startPeer runs a build of examples/production as node i.
func (u *mixedCluster) startPeer(i int, program string) {
	limits := configFile(u.T, fmt.Sprintf(`limits:
  - {name: quota, rate: 1/d, burst: %d}
  - {name: api, rate: 10000/s}
  - {name: small, rate: 1/d, burst: %[2]d}
  - {name: rates, rates: [%[2]d/h, 10000/d]}
`, quotaBurst, smallBurst))
	p := proctest.Start(u.T, proc.Spec{Program: program,
		Args: []string{"-http", "127.0.0.1:0", "-admin", u.admins[i], "-limits", limits},
		Env: slices.Concat(proctest.WithoutSettings(os.Environ()), u.peerEnv(i), []string{
			fmt.Sprint("JATAH_NODE=n", i+1), "JATAH_CLUSTER_BIND=" + u.binds[i],
			"JATAH_CLUSTER_JOIN=" + strings.Join(u.binds, ","), "JATAH_CLUSTER_FORWARD_TIMEOUT=5s",
			"JATAH_TRUSTED_PROXIES=none"})})
	n := &u.nodes[i]
	n.server = &server{Process: p, t: u.T, web: http.DefaultClient, http: u.admins[i]}
	n.api = n.client()
}

// owners returns how many members own keys, or 0 if the first node does not answer.
func (u *mixedCluster) owners() int {
	var view bodies.Cluster
	if u.nodes[0].read("/v1/cluster", &view) != nil {
		return 0
	}
	return len(slices.DeleteFunc(view.Members, func(m bodies.Member) bool { return m.Partitions == 0 }))
}

func TestAnUpgradeOfManyPeersAndItsRollbackLoseNothing(t *testing.T) {
	besideOthers(t) // it mostly waits
	const peers, example = 8, "examples/production"
	release := proctest.LastRelease(t, "../../..")
	previous := filepath.Join(proctest.BuildCommit(t, "../../..", release, "./"+example), "production")
	current := buildProgram(t, example)
	newPeers := func(t *testing.T) *mixedCluster {
		addresses := proctest.Addresses(t, 2*peers)
		u := newMixedCluster(t, addresses[:peers], 0)
		u.admins, u.pause, u.perMix = addresses[peers:], 40*time.Millisecond, 2*quotaKeys
		return u
	}

	t.Run("with state directories", func(t *testing.T) {
		u := newPeers(t)
		u.peerEnv = func(i int) []string {
			return []string{"JATAH_STATE_DIR=" + filepath.Join(u.dir, fmt.Sprint(i)),
				fmt.Sprint("JATAH_CLUSTER_EXPECT=", peers), fmt.Sprint("JATAH_CLUSTER_ZONE=zone-", i%3)}
		}
		u.upgradeAndRollBack(previous, current, peers)
		u.survives("upgrade-by-files", func() {
			u.stopAll()
			u.startAll(current)
		})
		u.survives("rollback-by-files", func() {
			u.stopAll()
			u.startAll(previous)
		})
		u.stopAll()
	})

	// Only handoffs keep the counts.
	t.Run("without state directories", func(t *testing.T) {
		u := newPeers(t)
		u.peerEnv = func(i int) []string {
			return []string{"JATAH_STATE_DIR=none", fmt.Sprint("JATAH_CLUSTER_ZONE=zone-", i%3)}
		}
		u.upgradeAndRollBack(previous, current, 3)
		u.stopAll()
	})
}

// upgradeAndRollBack starts peers of the previous release. Under both builds, so many of them own keys.
func (u *mixedCluster) upgradeAndRollBack(previous, current string, owners int) {
	awaitOwners := func() {
		defer u.load()()
		wait(u.T, fmt.Sprint(owners, " owners"), func() bool { return u.owners() == owners })
	}
	u.startAll(previous)
	awaitOwners()
	u.survives("upgrade", func() {
		u.roll(current)
		awaitOwners()
	})
	u.survives("rollback", func() {
		u.roll(previous)
		awaitOwners()
	})
	u.wantSmallQuotasExact()
}
