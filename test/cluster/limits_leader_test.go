package cluster_test

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestOnlyTheLeaderMakesAConditionalChange(t *testing.T) {
	scale.SkipIfQuick(t)
	simulate(t, func(t *testing.T) {
		c, host := threeNodes(t), 1
		if c.Node(1).Inspect().Info().Leader == "n1" {
			host = 2
		}
		follower := testnode.Internal(c.Node(host))
		_, err := follower.Topics().Call(t.Context(), follower.Name(), "jatah.swap", wire.Marshal(struct{}{}))
		expect.ErrorSays(t, "a request to a follower", err, fanout.ErrBadResponse, "not the leader")

		c.Isolate(host)
		time.Sleep(5 * time.Second)
		err = follower.Registry().CompareAndPublish(t.Context(), "api", nil, new(spec.Spec(limittest.Hourly("api", 1))))
		expect.ErrorSays(t, "a change without a leader", err, jatah.ErrNoAnswer, "knows of no leader")
	})
}
