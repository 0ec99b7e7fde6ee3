package httpapi

import (
	"net/http"
	"time"

	"github.com/jatah-io/jatah/inspect"
)

type clusterBody struct {
	Node        string       `json:"node"`
	Ready       bool         `json:"ready"`
	Reason      string       `json:"reason,omitempty"` // why it is not ready
	K           int          `json:"k"`                // members in the table
	Coordinator string       `json:"coordinator"`      // empty: the node knows of none
	Table       uint64       `json:"table"`            // version of the member table; 0: none
	LeaseMS     *int64       `json:"lease_ms"`         // left of the node's lease; 0: none; null: it runs alone
	Partitions  int          `json:"partitions"`
	SettleMS    int64        `json:"settle_ms"`
	GraceMS     *int64       `json:"grace_ms"` // null: never
	Handing     int          `json:"handing"`  // partitions that the node is handing over
	Members     []memberBody `json:"members"`
}

type memberBody struct {
	Name        string   `json:"name"`
	Addr        string   `json:"addr"`
	HTTP        string   `json:"http"`
	Redis       string   `json:"redis,omitempty"`
	Version     string   `json:"version"`
	State       string   `json:"state"`
	Incarnation string   `json:"incarnation"`
	Self        bool     `json:"self"`
	Since       string   `json:"since,omitempty"` // when it failed or left
	Partitions  int      `json:"partitions"`      // that it owns
	InTable     bool     `json:"in_table"`
	Voter       bool     `json:"voter"`
	Leaving     bool     `json:"leaving"`
	Leased      bool     `json:"leased"`
	Silent      bool     `json:"silent"`
	HeardMS     int64    `json:"heard_ms"`           // since it last answered
	Protocol    int      `json:"protocol,omitempty"` // the newest that it and the answering node speak
	Secrets     []string `json:"secrets,omitempty"`  // fingerprints of those it accepts, the one it uses first
}

// cluster shows the coordinator, the table and the leases as this node sees them.
func (h *Handler) cluster(w http.ResponseWriter, r *http.Request) {
	if _, p := readQuery(r); p != nil {
		writeProblem(w, p)
		return
	}
	writeJSON(w, clusterOf(h.node.Inspect().Info()))
}

func clusterOf(in inspect.Info) clusterBody {
	c := clusterBody{
		Node: in.Node, Ready: in.Ready, Reason: in.Reason, K: in.K, Partitions: in.Partitions,
		Coordinator: in.Coordinator, Table: in.Table, LeaseMS: millis(in.Lease),
		SettleMS: ceilDiv(in.Settle, time.Millisecond),
		GraceMS:  millis(in.Grace), Handing: in.Handing, Members: make([]memberBody, len(in.Members)),
	}
	for i, m := range in.Members {
		c.Members[i] = memberBody{
			Name: m.Name, Addr: m.Addr, HTTP: m.HTTP, Redis: m.Redis, Version: m.Version,
			State: m.State, Incarnation: m.Incarnation, Self: m.Self,
			Partitions: m.Partitions, InTable: m.InTable, Voter: m.Voter, Leaving: m.Leaving, Leased: m.Leased,
			Silent: m.Silent, HeardMS: ceilDiv(m.Heard, time.Millisecond), Protocol: m.Protocol, Secrets: m.Secrets,
		}
		if !m.Since.IsZero() {
			c.Members[i].Since = m.Since.UTC().Format(time.RFC3339)
		}
	}
	return c
}
