package inspector

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/internal/lib/wire"
)

// countStateful returns the number of stateful members in the membership view.
func countStateful(i inspect.Info) int { return i.K - i.Instances }

// Info implements [inspect.Node]. It combines what the engine knows from the membership view with what the cluster
// knows from gossip.
func (in *Inspector) Info() inspect.Info {
	h := in.parts.Engine.Info()
	i := inspect.Info{Node: in.parts.Name, Partitions: h.Partitions, K: h.MemberCount, Leader: h.Leader, Epoch: h.Epoch,
		Lease: h.Lease, HandoffTimeout: h.HandoffTimeout, Grace: neverIfNegative(h.Grace), Handoffs: h.Handoffs,
		UnderReplicated: in.parts.Engine.UnderReplicated(), Loss: in.parts.Engine.Loss()}
	if err := in.parts.Ready(); err != nil {
		i.Reason = errtext.Message(err)
	} else {
		i.Ready = true
	}
	if in.parts.Cluster == nil {
		i.Members = []inspect.MemberInfo{{Name: in.parts.Name, HTTP: in.parts.HTTP, Version: in.parts.Version,
			State: inspect.Alive, Self: true,
			Incarnation: fmt.Sprintf("%016x", h.Process), Partitions: h.Partitions, InView: true, Leased: true}}
		i.Leader = in.parts.Name
		i.Epoch = 0
		i.Lease = bucket.Never
		return i
	}
	v := in.parts.Cluster.View()
	stateful := 0
	for _, m := range h.Members {
		if m.InView && !m.IsInstance {
			stateful++
		}
		x := in.member(v, m)
		_, connected := v.Member(m.Name)
		if alive := x.State == inspect.Alive && connected; alive || !x.IsInstance {
			i.Members = append(i.Members, x)
		}
	}
	if stateful > 0 { // an instance knows how many others there are, but not their names
		i.Instances = i.K - stateful
	}
	sortFunc(i.Members, compareMembers)
	return i
}

func compareMembers(a, b inspect.MemberInfo) int { return strings.Compare(a.Name, b.Name) }

const (
	infoTopic = "jatah.info"
	// infoTimeout bounds how long a dead server delays ClusterInfo.
	infoTimeout = time.Second
)

// infoResponse is the part of a server's Info that an instance lacks.
type infoResponse struct {
	Members               []memberResponse
	HandoffTimeout, Grace time.Duration
}

type memberResponse struct {
	Info  inspect.MemberInfo
	Since int64 // Info.Since in Unix milliseconds, because package wire omits a time.Time
}

// ClusterInfo is like Info, but an instance adds what only its servers know: the other instances, the
// servers that have failed or left, and the timeouts. If no server responds, the result is that of Info.
func (in *Inspector) ClusterInfo(ctx context.Context) inspect.Info {
	if !in.parts.IsInstance {
		return in.Info()
	}
	ctx, cancel := context.WithTimeout(ctx, infoTimeout)
	defer cancel()
	replies := in.parts.Topics.CallStateful(ctx, infoTopic, nil)
	i := in.Info()
	for _, r := range replies {
		var a infoResponse
		if r.IsInstance || r.Err != nil || wire.Unmarshal(r.Body, &a) != nil {
			continue
		}
		i.HandoffTimeout, i.Grace = a.HandoffTimeout, a.Grace
		for _, theirs := range a.Members {
			m := theirs.Info
			m.Self, m.Since = false, time.UnixMilli(theirs.Since)
			if at, listed := slices.BinarySearchFunc(i.Members, m, compareMembers); !listed {
				i.Members = slices.Insert(i.Members, at, m)
			} else if i.Members[at].Incarnation == "" { // this node knows only its name, from the membership view
				i.Members[at] = m
			}
		}
	}
	return i
}

func (in *Inspector) handleInfo(context.Context, string, []byte) ([]byte, error) {
	i := in.Info()
	a := infoResponse{HandoffTimeout: i.HandoffTimeout, Grace: i.Grace}
	for _, m := range i.Members {
		a.Members = append(a.Members, memberResponse{m, m.Since.UnixMilli()})
	}
	return wire.Marshal(&a), nil
}

func (in *Inspector) member(v *cluster.View, m hybrid.MemberInfo) inspect.MemberInfo {
	x := m.MemberInfo
	x.State, x.Self = inspect.Alive, m.Name == in.parts.Name
	if c, ok := v.Member(m.Name); ok {
		x.Addr = c.Addr
		x.HTTP = c.HTTP
		x.Version = c.Version
		x.Incarnation = fmt.Sprintf("%016x", c.Incarnation)
		x.Protocol = int(c.Protocol)
		x.Secrets = c.Secrets()
		x.IsInstance = c.IsInstance
	}
	if x.IsInstance && !x.Self { // it gets no regular heartbeats
		x.Unresponsive, x.SinceContact, x.Leased = false, 0, x.InView
	}
	if x.IsStandby() && !x.Unresponsive { // no request waits for it, so other standbys do not ask it
		x.SinceContact = 0
	}
	if m.Lost {
		x.State = inspect.Failed
		if m.Left {
			x.State = inspect.Left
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
