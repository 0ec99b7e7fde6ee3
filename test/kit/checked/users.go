package checked

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/test/kit/checker"
	"github.com/jatah-io/jatah/test/kit/limittest"
	"github.com/jatah-io/jatah/test/kit/testnode"
)

// Users send requests to a cluster's nodes, and a checker for each limit checks the answers.
// cc.mu guards the checkers, the definitions and each user.
type Users struct {
	cc     *Cluster
	Limits []*Limit
}

// Limit is a limit with its checker.
type Limit struct {
	def     jatah.Limit
	rule    *bucket.Rule
	checker checker.Checker
	users   map[string]*user
}

type user struct {
	key      *checker.Key
	mostUsed float64             // of the exact bucket, at any time
	shares   map[*life]*ownShare // one K-th of the limit for each process, charged with what its fallback let in
}

// Users returns users of further limits, which nodes get through [Users.Configure].
func (cc *Cluster) Users(limits ...jatah.Limit) *Users {
	u := &Users{cc: cc}
	for _, l := range limits {
		j := checker.Checker{Lag: 300 * time.Millisecond} // a report comes with the next tick, and again to a new owner
		u.Limits = append(u.Limits, &Limit{def: l, rule: ruleOf(cc.T, l), checker: j, users: map[string]*user{}})
	}
	return u
}

// Configure gives the limits to a node that starts.
func (u *Users) Configure(c *testnode.Config) {
	for _, l := range u.Limits {
		c.Limits = append(c.Limits, l.def)
	}
}

// ownShare is what one process has used of its share of a user's limit.
type ownShare struct {
	k     float64
	rule  *bucket.Rule
	state bucket.State
}

func (s *ownShare) tokens() float64 { return s.rule.Tokens(s.state, clock.At(time.Now())) }
func (s *ownShare) charge(n int64)  { s.state = s.rule.Charge(s.state, clock.At(time.Now()), n) }

// share returns the reference model of a node's own bucket for a user, and K. Called with cc.mu held.
func (u *Users) share(at *life, l *Limit, x *user) (*ownShare, float64) {
	k := sharers(at.node.Inspect().Info())
	share := &ownShare{k: k, rule: l.rule.Share(int(k), 0)}
	switch old, now := x.shares[at], clock.At(time.Now()); {
	case old == nil:
	case old.k == k: // a debt of a fast share excuses no denial
		share.state = share.rule.Forgive(old.state, bucket.State{}, now)
	default:
		share.state = checker.KeepUsage(old.state, int64(now), old.rule, share.rule)
	}
	x.shares[at] = share
	return share, k
}

// excused says whether a denial by a ready node does not count. Only a node that cannot reach the owner is excused,
// and with fallback share only after it has served its share. Called with cc.mu held.
func (u *Users) excused(at *life, l *Limit, key string, cost int64, d jatah.Decision) bool {
	switch x := l.users[key]; {
	case l.def.Fallback == jatah.FallbackWait:
		return errors.Is(d.Err, jatah.ErrUnavailable) && u.cc.outOfReach(at.node, l.def.Name, key)
	case d.Source != jatah.SourceFallback || !u.cc.outOfReach(at.node, l.def.Name, key):
		return false
	default: // a share begins with one K-th of the balance that the node heard last
		share, k := u.share(at, l, x)
		return share.tokens()-(x.mostUsed+PerSecond(l.def)*l.checker.Lag.Seconds())/k < float64(cost)
	}
}

// Take sends one request and tells the checker. It sends nothing to a host that is down or lacks the limit.
func (u *Users) Take(h *Host, l *Limit, key string, cost int64) (d jatah.Decision) {
	cc, at := u.cc, h.life.Load()
	if at == nil {
		return d
	}
	cc.mu.Lock()
	defer cc.mu.Unlock()
	lim, ok := at.node.Lookup(l.def.Name)
	if !ok {
		return d
	}
	x, sent := l.users[key], time.Now()
	if x == nil {
		x = &user{key: l.checker.Key(key, l.rule), shares: map[*life]*ownShare{}}
		l.users[key] = x
	}
	ready := testnode.Decides(at.node)
	x.key.Send(sent.UnixNano(), cost)
	cc.mu.Unlock()
	d = lim.Take(context.Background(), key, cost)
	cc.mu.Lock()
	switch now := time.Now().UnixNano(); {
	case d.OK:
		x.key.Admit(now, cost)
		x.mostUsed = max(x.mostUsed, float64(l.rule.Limit())-x.key.Balance(now))
		if d.Source == jatah.SourceFallback {
			share, _ := u.share(at, l, x)
			share.charge(cost)
		}
	case errors.Is(d.Err, jatah.ErrClosed), !ready && errors.Is(d.Err, jatah.ErrUnavailable),
		u.excused(at, l, key, cost, d):
		x.key.Excuse(cost)
	default:
		x.key.Deny(now, cost, d.RetryAfter,
			fmt.Sprintf("after %v at %s (owner %s, source %v, took %v, error %v)",
				cc.Now(), at.node.Name(), limittest.OwnerOf(at.node, l.def.Name, key), d.Source, time.Since(sent), d.Err))
	}
	return d
}

// Steady makes six users of each limit send evenly, at 50, 80 and 95 % of its rate. Each request goes to any node that
// is ready.
func (u *Users) Steady() {
	cc, hosts := u.cc, slices.Clone(u.cc.Hosts)
	for _, l := range u.Limits {
		for i := range 6 {
			gap := time.Duration(float64(time.Second) / PerSecond(l.def) / []float64{0.5, 0.8, 0.95}[i%3])
			rng := rand.New(rand.NewPCG(cc.Seed, uint64(100+i)))
			go func() {
				for ; !cc.Done.Load(); time.Sleep(gap) {
					for _, j := range rng.Perm(len(hosts)) {
						if at := hosts[j].life.Load(); at != nil && testnode.Decides(at.node) {
							go u.Take(hosts[j], l, fmt.Sprint("steady-", i), 1)
							break
						}
					}
				}
			}()
		}
	}
}

// Check fails the test if a user within the limit was denied, a wait was too long, or too much was admitted.
func (u *Users) Check() {
	cc := u.cc
	cc.T.Helper()
	cc.mu.Lock()
	defer cc.mu.Unlock()
	for _, l := range u.Limits {
		j := &l.checker
		if j.FalseDenials+j.LongWaits > 0 || j.OverAdmission > Tolerance {
			cc.T.Errorf("seed %d: %s breaks a promise: %v", cc.Seed, l.def.Name, j)
		} else {
			cc.T.Logf("%s: %v", l.def.Name, j)
		}
	}
}
