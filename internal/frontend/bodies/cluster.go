package bodies

import (
	"time"

	"github.com/jatah-io/jatah/internal/lib/web"
)

// Cluster is the response of GET /v1/cluster: one node's view of the cluster.
type Cluster struct {
	Node       string     `json:"node"` // the node that responded
	Ready      bool       `json:"ready"`
	Reason     string     `json:"reason,omitempty"` // why the node is not ready
	K          int        `json:"k"`                // the number of admitted members, in any role
	Leader     string     `json:"leader"`           // the member that grants leases; "" if unknown
	Epoch      uint64     `json:"epoch"`            // the version of the membership view; 0 without one
	Lease      web.Millis `json:"lease_ms"`         // time left on the node's lease; Never if it runs alone
	Partitions int        `json:"partitions"`

	HandoffTimeout web.Millis `json:"handoff_timeout_ms"` // how long a new owner waits for a stalled handoff
	Grace          web.Millis `json:"grace_ms"`           // how long a minority waits before it forms its own cluster
	Handoffs       int        `json:"handoffs"`           // partitions that the node is handing off
	Members        []Member   `json:"members"`            // sorted by name
}

// A Member is one node of a [Cluster].
type Member struct {
	Name        string    `json:"name"`
	Addr        string    `json:"addr"`
	HTTP        string    `json:"http"`
	Version     string    `json:"version"`
	Zone        string    `json:"zone,omitempty"`
	State       string    `json:"state"` // alive, failed or left
	Incarnation string    `json:"incarnation"`
	Self        bool      `json:"self"`           // it is the node that responded
	Since       time.Time `json:"since,omitzero"` // when it failed or left
	Partitions  int       `json:"partitions"`     // the number of partitions that it owns

	InView       bool       `json:"in_view"`               // it is in the membership view
	IsInstance   bool       `json:"is_instance,omitempty"` // it owns no keys, and is listed only while it is alive
	Voter        bool       `json:"voter"`                 // it votes on the view and the leader
	Leaving      bool       `json:"leaving"`               // it is handing off its keys before it leaves
	Leased       bool       `json:"leased"`                // it holds a lease, as far as the responding node knows
	Unresponsive bool       `json:"unresponsive"`
	SinceContact web.Millis `json:"since_contact_ms"`   // the time since its last response
	Protocol     int        `json:"protocol,omitempty"` // the newest version that it shares with the responding node
	Secrets      []string   `json:"secrets,omitempty"`  // fingerprints of the accepted secrets, the active one first
}
