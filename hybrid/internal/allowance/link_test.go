package allowance

import (
	"fmt"
	"testing"

	"github.com/jatah-io/jatah/hybrid/internal/index"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/lib/budget"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// Callers can invent quotas for as long as the node runs.
func TestALinkKeepsABoundedNumberOfPolicies(t *testing.T) {
	table := NewTable(Config{Budget: budget.New(0, 32<<20)})
	l := table.newLink(replica.MemberID{Name: "a"})
	table.routes.Store(&routes{links: []*link{l, table.newLink(replica.MemberID{Name: "b"})}})
	most := 0
	for i := range 5 * minAccepted {
		policy := &owner.Policy{Limit: "api", Text: fmt.Sprint(i, "/s")}
		l.addWanted(policy)
		l.renew(&flight{policies: []*owner.Policy{policy}}, &syncReply{accepted: []bool{true}})
		most = max(most, index.Len(&l.accepted))
	}
	expect.Equal(t, "accepted policies with 32 MiB and two links", most, 4096)
	expect.Equal(t, "wanted policies", len(l.isWanted), maxWanted)
}
