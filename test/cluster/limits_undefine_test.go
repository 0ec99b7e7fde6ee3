package cluster_test

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// A gateway replaces all its routes twice, and the servers have room for only one set at a time.
func TestServersFollowTheRoutesOfAGateway(t *testing.T) {
	scale.SkipIfSmall(t)
	withFleet(t, testnode.Config{}, func(t *testing.T, f *fleet) {
		const routes = 600
		gateway := f.launch().node
		route := func(set, i int) jatah.Limit {
			return jatah.Limit{Name: fmt.Sprintf("route-%d-%078d@kubernetescrd", set, i), Rate: jatah.PerDay(10)}
		}
		var passed []int
		for _, set := range []int{0, 1, 0} {
			for i := range routes {
				mustDefine(t, gateway, route(set, i))
			}
			time.Sleep(2 * time.Second)
			for i := range routes {
				if _, ok := f.servers()[i%3].Lookup(route(set, i).Name); !ok {
					t.Fatalf("a server lacks %s", route(set, i).Name)
				}
			}
			passed = append(passed, limittest.Drain(limittest.Resolve(gateway, route(set, 0).Name), "ada"))
			for i := range routes {
				expect.Is(t, "Undefine", gateway.Undefine(route(set, i).Name), nil)
			}
		}
		expect.Equal(t, "takes of one key at the first route of each set", passed, []int{10, 10, 0})
		expect.Equal(t, "warnings", f.log.Find(slog.LevelWarn), nil)
	})
}
