package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/checked"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// linkFault is a lasting failure of the link between two nodes.
type linkFault struct {
	zones   string // a letter for each node; a dash names no zone
	from    string // "follower" or "leader"
	to      string
	both    bool // the opposite direction fails too
	traffic bool // requests arrive at the time of the failure
}

func (f linkFault) String() string {
	return fmt.Sprintf("%s/%s to %s/both=%v/traffic=%v", f.zones, f.from, f.to, f.both, f.traffic)
}

// linkFaults returns the failures of each kind of link, in clusters of 3, 5 and 10 nodes.
func linkFaults() (all []linkFault) {
	for _, ends := range [][2]string{{"follower", "follower"}, {"leader", "follower"}, {"follower", "leader"}} {
		for _, both := range []bool{false, true} {
			all = append(all,
				linkFault{zones: "---", from: ends[0], to: ends[1], both: both},
				linkFault{zones: "---", from: ends[0], to: ends[1], both: both, traffic: true},
				linkFault{zones: "aabbc", from: ends[0], to: ends[1], both: both, traffic: both},
				linkFault{zones: "----------", from: ends[0], to: ends[1], both: both, traffic: !both})
		}
	}
	return all
}

// shortLinkFaults stand for all at the default scale.
var shortLinkFaults = []linkFault{
	{zones: "---", from: "follower", to: "follower"},
	{zones: "---", from: "leader", to: "follower", both: true, traffic: true},
}

// One link fails for good. Within 10 s each node gets every decision from the owner again, and each owner has a backup.
// The membership view then stays as it is, also when the link heals.
func TestTheClusterRoutesAroundAFailedLink(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	for _, f := range scale.Night(shortLinkFaults, linkFaults()) {
		t.Run(f.String(), func(t *testing.T) {
			lasts := 15 * time.Second
			if len(f.zones) == 3 { // larger clusters cost too much time
				lasts = scale.Night(lasts, time.Minute) // beyond Grace, and two exchanges of the whole state
			}
			limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(10), Burst: 10}
			checked.Run(t, limit, 4, func(cc *checked.Cluster) { f.run(cc, lasts) })
		})
	}
}

func (f linkFault) run(cc *checked.Cluster, lasts time.Duration) {
	from, to := f.start(cc)
	if f.traffic {
		cc.Generate()
		cc.Offer(100)
	}
	time.Sleep(2 * time.Second)
	f.dropLink(cc, from, to)
	time.Sleep(10 * time.Second)
	cc.Offer(0)
	epoch := epochAt(from)
	useEverywhere(cc, "early")
	if f.from == "leader" || f.to == "leader" { // a member loses its lease before the relay is in place
		cc.CheckOverAdmission(float64(cc.Limit.Burst))
	} else {
		cc.CheckOverAdmission(float64(cc.Limit.Burst/2) / float64(len(f.zones)-1)) // one allowance
	}

	time.Sleep(lasts)
	useEverywhere(cc, "late")
	cc.Heal()
	time.Sleep(8 * time.Second) // the relay is out of use
	useEverywhere(cc, "healed")
	for _, h := range cc.Up() {
		expect.Equal(cc.T, "the epoch of "+h.Name+", beside that ten seconds after the failure", epochAt(h), epoch)
	}

	// The usage during a second failure must reach the backups, or it is lost with its owner.
	f.dropLink(cc, from, to)
	time.Sleep(10 * time.Second)
	used := useEverywhere(cc, "replicated")
	time.Sleep(300 * time.Millisecond)
	from.Crash()
	time.Sleep(3 * time.Second)
	for i := range keysPerHost * len(cc.Hosts) {
		for _, limit := range []string{"strict", "budget"} {
			st, err := limittest.Resolve(to.Node(), limit).Peek(cc.T.Context(), fmt.Sprint("replicated", i))
			if err != nil || st.Remaining != st.Burst-used {
				cc.Problem("after the crash: %+v, %v; want %d used", st, err, used)
			}
		}
	}

	from.Open() // a node can join although the link is still down
	cc.WaitTogether(15*time.Second, len(f.zones))
	time.Sleep(5 * time.Second)
	useEverywhere(cc, "restarted")
}

// start starts the cluster, and returns the two ends of the link.
func (f linkFault) start(cc *checked.Cluster) (from, to *checked.Host) {
	cc.Tune = func(c *testnode.Config) {
		i := cc.Host(c.Node).Number - 1
		if f.zones[i] != '-' {
			c.Zone = f.zones[i : i+1]
		}
		c.Limits = []jatah.Limit{
			{Name: "strict", Algorithm: jatah.FixedWindow, Rate: jatah.PerDay(1000), Mode: jatah.Strict},
			{Name: "budget", Algorithm: jatah.FixedWindow, Rate: jatah.PerDay(1000), Fallback: jatah.FallbackWait},
		}
	}
	cc.Start(len(f.zones))
	leader := cc.Leader()
	followers := cc.Others(leader)
	from, to = followers[0], followers[len(followers)-1] // in different zones, so that backups cross the link
	if f.from == "leader" {
		from = leader
	}
	if f.to == "leader" {
		to = leader
	}
	return from, to
}

func (f linkFault) dropLink(cc *checked.Cluster, from, to *checked.Host) {
	cc.DropLink(from, to)
	if f.both {
		cc.DropLink(to, from)
	}
}

func epochAt(h *checked.Host) uint64 { return h.Node().Inspect().Info().Epoch }

// keysPerHost gives enough keys for some to have their owner and their backup at the ends of the link.
const keysPerHost = 10

// useEverywhere makes two takes for each key at each node, which the owner must allow. The second take waits for the
// backup. It returns the usage of each key.
func useEverywhere(cc *checked.Cluster, prefix string) int64 {
	up, keys := cc.Up(), keysPerHost*len(cc.Hosts)
	testnode.Concurrently(len(up)*keys, func(i int) {
		h, key := up[i/keys], fmt.Sprint(prefix, i%keys)
		if d := cc.Nodes.Take(h.Number, "strict", key, 1); !d.OK || d.Source == jatah.SourceFallback {
			cc.Problem("%s takes %s: %+v", h.Name, key, d)
		}
		if d := cc.Nodes.Take(h.Number, "budget", key, 1); !d.OK {
			cc.Problem("%s takes %s of the budget: got %v, want allowed", h.Name, key, d)
		}
	})
	return int64(len(cc.Up()))
}
