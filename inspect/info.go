package inspect

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/errtext"
)

// States of a member.
const (
	Alive  = "alive"
	Failed = "failed"
	Left   = "left"
)

// Info is a node's view of its cluster. The members agree on a membership view, which assigns each key to one owner.
// The leader grants short leases to the other members, and an owner decides only while it holds a lease. A standalone
// node is its own leader, has no membership view, and its lease never expires.
type Info struct {
	Node           string
	Ready          bool
	Reason         string // why it is not ready
	Members        []MemberInfo
	Partitions     int
	K              int           // the number of admitted members, stateful and stateless
	Stateless      int           // how many of K are stateless
	Leader         string        // empty if unknown
	Epoch          uint64        // of the membership view; 0 if this node has none
	Lease          time.Duration // the time left on this node's lease; 0 without one; jatah.Never if standalone
	HandoffTimeout time.Duration // how long a new owner waits for a stalled handoff
	Grace          time.Duration // see jatah.Config.Grace
	Handoffs       int           // partitions that the node is handing off

	// UnderReplicated counts the partitions that this node owns and whose backup is incomplete or unresponsive, including
	// those of the Redis port. It is 0 if no other member could be a backup.
	UnderReplicated int
	// Loss covers the partitions that this node owns. The sum over all nodes, divided by Partitions, is the share of the
	// keys that have lost their usage.
	Loss Loss
}

// Loss counts the partitions that have lost both copies in the last 24 hours, and have not been restored.
type Loss = hybrid.Loss

// describeLoss formats the share of all keys and the time of a loss.
func describeLoss(l Loss, partitions int) (share, at string) {
	percent := 100 * float64(l.Partitions) / float64(partitions)
	return fmt.Sprintf("%.1f%%", percent), time.Unix(0, l.At).UTC().Format(time.RFC3339)
}

// stateful returns the number of stateful members in the membership view.
func (i Info) stateful() int { return i.K - i.Stateless }

// MemberInfo is one member as this node sees it.
type MemberInfo struct {
	Name, Addr           string
	HTTP, Redis, Version string // as in the member's jatah.Config
	Zone                 string // empty if it has none, or is not in the membership view
	State                string // Alive, Failed or Left
	Incarnation          string // hexadecimal; a new one for each start of the process
	Self                 bool
	Since                time.Time     // when it failed or left; zero until gossip has noticed that
	Partitions           int           // the number of partitions that it owns
	InView               bool          // it is in this node's membership view
	Stateless            bool          // it owns no keys; it is never Unresponsive, and is listed only while Alive
	Voter                bool          // it votes in elections and on membership changes
	Leaving              bool          // it is handing off its keys in order to leave
	Leased               bool          // it has a lease, as far as this node knows
	Unresponsive         bool          // it has not responded for three sync intervals, and at least 0.3 s
	SinceContact         time.Duration // the time since its last response
	Protocol             int           // the newest common version; 0: it is gone, or this node is alone
	Secrets              []string      // fingerprints of its secrets; it sends with the first
}

// Info describes the cluster as this node sees it.
func (n *Node) Info() Info {
	h := n.core.Engine.Info()
	i := Info{Node: n.core.Name, Partitions: h.Partitions, K: h.K, Leader: h.Leader, Epoch: h.Epoch,
		Lease: h.Lease, HandoffTimeout: h.HandoffTimeout, Grace: neverIfNegative(h.Grace), Handoffs: h.Handoffs,
		UnderReplicated: n.core.Engine.UnderReplicated(), Loss: n.core.Engine.Loss()}
	if err := n.core.Ready(); err != nil {
		i.Reason = errtext.Plain(err)
	} else {
		i.Ready = true
	}
	if n.core.Cluster == nil {
		i.Members = []MemberInfo{{Name: n.core.Name, HTTP: n.core.HTTP, Redis: n.core.Redis, Version: n.core.Version,
			State: Alive, Self: true,
			Incarnation: fmt.Sprintf("%016x", h.Process), Partitions: h.Partitions, InView: true, Leased: true}}
		i.Leader = n.core.Name
		i.Epoch = 0
		i.Lease = bucket.Never
		return i
	}
	v := n.core.Cluster.View()
	for _, m := range h.Members {
		if m.Stateless && m.InView {
			i.Stateless++
		}
		x := n.member(v, m)
		if gone := x.State != Alive || x.Addr == ""; !gone || !x.Stateless {
			i.Members = append(i.Members, x)
		}
	}
	slices.SortStableFunc(i.Members, func(a, b MemberInfo) int { return strings.Compare(a.Name, b.Name) })
	return i
}

func (n *Node) member(v *cluster.View, m hybrid.MemberInfo) MemberInfo {
	x := MemberInfo{Name: m.Name, State: Alive, Self: m.Name == n.core.Name, Partitions: m.Partitions,
		Unresponsive: m.Unresponsive, SinceContact: m.SinceContact, InView: m.InView,
		Voter: m.Voter, Leaving: m.Leaving, Leased: m.Leased, Stateless: m.Stateless}
	x.Zone = m.Zone
	if c, ok := v.Member(m.Name); ok {
		x.Addr = c.Addr
		x.HTTP = c.HTTP
		x.Redis = c.Redis
		x.Version = c.Version
		x.Incarnation = fmt.Sprintf("%016x", c.Incarnation)
		x.Protocol = int(c.Protocol)
		x.Secrets = c.Secrets()
		x.Stateless = c.Stateless
	}
	if x.Stateless && !x.Self { // it gets no regular heartbeats
		x.Unresponsive, x.SinceContact, x.Leased = false, 0, x.InView
	}
	if m.Lost {
		x.State = Failed
		if m.Left {
			x.State = Left
		}
		if j := slices.IndexFunc(v.Lost, func(l cluster.Lost) bool { return l.Name == m.Name }); j >= 0 {
			lost := v.Lost[j]
			x.Addr = lost.Addr
			x.Since = lost.Since
			x.Incarnation = fmt.Sprintf("%016x", lost.Incarnation)
		}
	}
	return x
}

func neverIfNegative(d time.Duration) time.Duration {
	if d < 0 {
		return bucket.Never
	}
	return d
}

// statefulNames returns the stateful members that gossip lists as alive, sorted.
func statefulNames(v *cluster.View) (names []string) {
	for _, m := range v.Members {
		if !m.Stateless {
			names = append(names, m.Name)
		}
	}
	return names
}
