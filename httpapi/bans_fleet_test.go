package httpapi

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

// banFleet is a cluster whose instances ban a user at the first denial. Its servers have no rules.
type banFleet struct {
	*testnode.Cluster
	instances []*api
	server    *api // the last one
}

func startBanFleet(t *testing.T, servers, instances int) banFleet {
	limits := []jatah.Limit{{Name: "shop", Rate: jatah.Per(20, 10*time.Second)}}
	c := testnode.StartFleet(t, scale.FirstSeed(), servers, instances, limits)
	apis := apisOf(t, c, Config{})
	for _, a := range apis[servers:] {
		a.setRuleSet(middleware.Rule{
			Name: "login", Ban: &middleware.Ban{After: 1, Base: time.Hour, Max: 24 * time.Hour},
			Limits: []middleware.RuleLimit{{Limiter: a.limiter("shop"), Key: middleware.ByHeader("X-User")}},
		})
	}
	return banFleet{c, apis[servers:], apis[servers-1]}
}

// banning returns how many instances ban a user.
func (f banFleet) banning(user string) (n int) {
	for _, a := range f.instances {
		for _, ban := range a.h.RuleSet().Bans("", 0) {
			if ban.Key == user && !ban.Until.IsZero() {
				n++
			}
		}
	}
	return n
}

func TestALateBatchDoesNotUndoALift(t *testing.T) {
	scale.SkipIfSmall(t)
	for _, overHTTP := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := startBanFleet(t, 2, 3)
			f.instances[0].exhaust("first") // the next batch is due in a second
			f.instances[1].exhaust("eve")
			slow := simnet.Conditions{DelayMin: 900 * time.Millisecond, DelayMax: 900 * time.Millisecond}
			f.Net.SetLink(testnode.Addr(1), testnode.Addr(5), slow)
			for range 100 {
				if f.banning("eve") == 1 {
					time.Sleep(10 * time.Millisecond)
				}
			}
			expect.Equal(t, "instances that ban while the batch is in transit", f.banning("eve"), 2)
			if overHTTP {
				f.server.want(200, "DELETE /v1/bans?rule=login&key=eve", "",
					fmt.Sprintf(`"lifted":[%q,%q]`, f.Node(3).Name(), f.Node(4).Name()))
			} else {
				expect.Equal(t, "Unban", f.instances[2].h.RuleSet().Unban("login", "eve"), true)
			}
			f.Net.UnsetLink(testnode.Addr(1), testnode.Addr(5))
			time.Sleep(7 * time.Second)
			expect.Equal(t, "instances that ban after the lift", f.banning("eve"), 0)
			f.server.want(200, "GET /v1/bans", "", `"key":"first","node":"n3-`)

			f.instances[0].exhaust("eve")
			time.Sleep(time.Second)
			expect.Equal(t, "instances that ban after a new offense", f.banning("eve"), 3)
		})
	}
}

func TestAServerWithoutRulesSaysWhereABanRemains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startBanFleet(t, 1, 2)
		f.instances[0].exhaust("eve")
		time.Sleep(2 * time.Second)
		f.server.want(200, "DELETE /v1/keys?limit=shop&key=eve", "", "bans the key")
		f.Net.Isolate(testnode.Addr(3))
		f.server.want(200, "DELETE /v1/bans?rule=login&key=eve", "", fmt.Sprintf(`"missing":[%q]`, f.Node(3).Name()))
	})
}
