package integration

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestDefineSucceedsWhileTheServersWithItsParentAreDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := testnode.NewCluster(t, scale.FirstSeed()), t.Context()
		n := c.Start(2, jatah.Config{Servers: testnode.Addrs(1)})
		api, err := n.Define(jatah.Limit{Name: "api", Rate: jatah.PerDay(5), Parent: "total"})
		if err != nil {
			t.Fatal(err)
		}
		expect.Is(t, "Take in the outage", api.Take(ctx, "k", 1).Err, jatah.ErrUnknownLimit)
		_, err = n.Define(jatah.Limit{Name: "total", Rate: jatah.PerDay(5), Parent: "api"})
		expect.Is(t, "a cycle, which no server can mend", err, jatah.ErrInvalidLimit)
		c.Start(1, jatah.Config{Limits: []jatah.Limit{{Name: "total", Rate: jatah.PerDay(10)}}})
		time.Sleep(10 * time.Second)
		expect.Equal(t, "admitted afterwards", api.Take(ctx, "k", 1).OK, true)

		_, err = n.Publish(ctx, jatah.Limit{Name: "api", Algorithm: jatah.Concurrency, Max: 1})
		expect.Is(t, "permits in place of a default with a rate", err, jatah.ErrInvalidLimit)
	})
}
