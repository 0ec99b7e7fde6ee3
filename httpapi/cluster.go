package httpapi

import (
	"net/http"
	"time"

	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/web/bodies"
)

// cluster shows the coordinator, the table and the leases as this node sees them.
func (h *Handler) cluster(w http.ResponseWriter, r *http.Request) {
	if _, p := readQuery(r); p != nil {
		writeProblem(w, p)
		return
	}
	writeJSON(w, clusterOf(h.node.Inspect().Info()))
}

func clusterOf(in inspect.Info) bodies.Cluster {
	c := bodies.Cluster{
		Node: in.Node, Ready: in.Ready, Reason: in.Reason, K: in.K, Partitions: in.Partitions,
		Coordinator: in.Coordinator, Table: in.Table, LeaseMS: millis(in.Lease),
		SettleMS: ceilDiv(in.Settle, time.Millisecond),
		GraceMS:  millis(in.Grace), Handing: in.Handing, Members: make([]bodies.Member, len(in.Members)),
	}
	for i, m := range in.Members {
		c.Members[i] = bodies.Member{
			Name: m.Name, Addr: m.Addr, HTTP: m.HTTP, Redis: m.Redis, Version: m.Version,
			Zone: m.Zone, State: m.State, Incarnation: m.Incarnation, Self: m.Self,
			Partitions: m.Partitions, InTable: m.InTable, Voter: m.Voter, Leaving: m.Leaving, Leased: m.Leased,
			Silent: m.Silent, HeardMS: ceilDiv(m.Heard, time.Millisecond), Protocol: m.Protocol, Secrets: m.Secrets,
			Since: m.Since.UTC().Truncate(time.Second),
		}
	}
	return c
}
