package client_test

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// afterIsolating returns the statuses of 300 requests under 400/day, which begin 10 s after the nodes were cut off.
// The client starts at node 1.
func afterIsolating(t *testing.T, nodes ...int) map[int]int {
	c := testnode.StartCluster(t, 3, testnode.Config{Limits: []jatah.Limit{{Name: "api", Rate: jatah.PerDay(400)}}})
	hosts := newNetwork(t)
	for i := 1; i <= 3; i++ {
		hosts.serve(fmt.Sprint("n", i), api(c.Node(i)))
	}
	h := withFallback(hosts.client(client.Config{}, "n1", "n2", "n3"), client.FallbackLocal)
	time.Sleep(10 * time.Second) // until all nodes vote
	for _, i := range nodes {
		c.Net.Isolate(testnode.Addr(i))
	}
	time.Sleep(10 * time.Second)
	got := map[int]int{}
	for range 300 {
		time.Sleep(10 * time.Millisecond)
		got[visit(h, "GET /", "User", "a").Code]++
	}
	return got
}

func TestAClientLeavesAServerThatIsCutOff(t *testing.T) {
	scale.SkipIfQuick(t)
	synctest.Test(t, func(t *testing.T) {
		expect.Equal(t, "statuses", afterIsolating(t, 1), map[int]int{http.StatusOK: 300})
	})
}

// The client gets one request from the first server and the share of the second. The visitor has not sent too much.
func TestAClientStaysIfNoServerHasALease(t *testing.T) {
	scale.SkipIfQuick(t)
	synctest.Test(t, func(t *testing.T) {
		got := afterIsolating(t, 1, 2)
		expect.InRange(t, "admitted", got[http.StatusOK], 134, 135)
		expect.Equal(t, "unavailable", got[http.StatusServiceUnavailable], 300-got[http.StatusOK])
	})
}

func TestAClientTriesAnotherServerEachMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hosts, cutOff := newNetwork(t), says(200, allowed, "Jatah-No-Lease", "true")
		hosts.serve("n1", cutOff)
		hosts.serve("n2", cutOff)
		hosts.serve("n3", yes)
		c := hosts.client(client.Config{}, "n1", "n2", "n3")
		for _, want := range []string{"n2", "n2", "n3", "n3", "n3", "n3"} {
			take1(t.Context(), c)
			expect.Equal(t, "host", currentHost(c), want)
			time.Sleep(40 * time.Second)
		}
	})
}
