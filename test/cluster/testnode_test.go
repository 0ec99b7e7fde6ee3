package cluster_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestUsageOutlivesACrashAndARestart(t *testing.T) {
	scale.SkipIfQuick(t)
	synctest.Test(t, func(t *testing.T) {
		api := jatah.Limit{Name: "api", Rate: jatah.PerDay(10), Mode: jatah.Strict}
		c := testnode.StartCluster(t, 3, testnode.Config{Limits: []jatah.Limit{api}})
		time.Sleep(5 * time.Second) // voters and backups are in place
		before, _ := c.Node(1).Lookup("api")
		before.Take(t.Context(), "k", 4)
		time.Sleep(time.Second) // the backup has the usage

		<-c.Crash(1)
		if err := testnode.Internal(c.Node(1)).Err(); err == nil || len(c.Nodes()) != 2 {
			t.Fatalf("%d nodes run, and the crashed one has the error %v", len(c.Nodes()), err)
		}
		time.Sleep(10 * time.Second)

		after, _ := c.Restart(1).Lookup("api")
		if state, err := after.Peek(t.Context(), "k"); err != nil || state.Remaining != 6 {
			t.Errorf("Peek at the new node = %+v, %v, want 6 remaining", state, err)
		}
		expect.Equal(t, "running nodes", len(c.Nodes()), 3)
	})
}

func TestAFailedStartLeavesTheHostFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testnode.NewCluster(t, scale.FirstSeed())
		_, err := c.TryOpen(1, testnode.Config{Limits: []jatah.Limit{{Name: "api"}}})
		if !errors.Is(err, jatah.ErrInvalidLimit) {
			t.Fatalf("a limit without a rate: %v", err)
		}
		expect.Equal(t, "name", c.Start(1, testnode.Config{}).Name(), "n1")
	})
}
