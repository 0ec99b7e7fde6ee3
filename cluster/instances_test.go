package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"reflect"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah/cluster/internal/rpc"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/lib/connections"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
)

const balancerAddr = "10.9.9.9:7946"

// balanced is the transport of a host that can only dial a load balancer. Its other methods panic.
type balanced struct {
	memberlist.Transport
	host *simnet.Transport

	mu       sync.Mutex
	backends []int
	dials    int
	conns    []net.Conn
}

func (b *balanced) Shutdown() error { return b.host.Shutdown() }

func (b *balanced) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	if addr != balancerAddr {
		panic("dialed " + addr)
	}
	b.mu.Lock()
	b.dials++
	backend := b.backends[b.dials%len(b.backends)]
	b.mu.Unlock()
	conn, err := b.host.DialTimeout(at(backend), timeout)
	if err == nil {
		b.mu.Lock()
		b.conns = append(b.conns, conn)
		b.mu.Unlock()
	}
	return conn, err
}

func (b *balanced) route(backends ...int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.backends = backends
}

func (b *balanced) closeAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, conn := range b.conns {
		conn.Close()
	}
}

// dialing returns the configuration of the instance s<i>, whose balancer leads to some hosts.
func (w *world) dialing(i int, backends ...int) Config {
	return Config{
		Name: fmt.Sprint("s", i), Servers: []string{balancerAddr}, Logger: quiet(),
		Transport: &balanced{host: w.transport(i), backends: backends},
	}
}

func (n *node) balancer() *balanced { return n.cfg.Transport.(*balanced) }

func (n *node) splicedStreams() (count int) {
	n.Cluster.mu.Lock()
	defer n.Cluster.mu.Unlock()
	for _, p := range n.streamed {
		if p.conn != nil && p.conn.spliced {
			count++
		}
	}
	return count
}

func TestAnInstanceReachesAllServersThroughOne(t *testing.T) {
	scale.SkipIfQuick(t)
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, n3 := w.three()
		s4, s5 := w.start(4, w.dialing(4, 1)), w.start(5, w.dialing(5, 1, 2, 3))
		w.wantMembers("n1 n2 n3 s4", s4)
		w.wantMembers("n1 n2 n3 s4 s5", n1, n2, n3)
		expect.Equal(t, "spliced streams", []int{s4.splicedStreams(), s5.splicedStreams()}, []int{2, 0})
		s4.mustEcho(t, "n3")
		n2.mustEcho(t, "s4")
		expect.Equal(t, "message to another instance", s4.Send("s5", nil), rpc.ErrUnknownMember)
		_, err := n1.gossip.dialMember(process(s5.inc))
		expect.Equal(t, "splice to an instance", err, rpc.ErrUnknownMember)

		s4.balancer().route(1, 2, 3)
		w.within(time.Minute, "all streams are direct", func() bool { return s4.splicedStreams() == 0 })
		time.Sleep(time.Second)
		dials := s4.Stats().Rejoins
		time.Sleep(time.Minute)
		expect.Equal(t, "dials once all are direct", s4.Stats().Rejoins, dials)

		w.start(6, w.config("n6")) // the balancer does not list it
		time.Sleep(10 * time.Millisecond)
		expect.Equal(t, "dials for a new server", s4.Stats().Rejoins-dials, 1)
		s4.mustEcho(t, "n6")
	})
}

// An instance has no gossip, so any path that reached for it would panic.
func TestAnInstanceNeedsNoGossip(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, s2 := w.start(1, w.joining("n1")), w.start(2, w.dialing(2, 1))
		w.wantMembers("n1 s2", n1, s2)
		for _, o := range []op{opForget, opMeta, opDigest, opPing, 200} {
			for from, to := range map[*node]string{n1: "s2", s2: "n1"} {
				_, err := from.sendControl(t.Context(), from.snap.Load().byName[to], control{Op: o, Addr: at(1)})
				expect.ErrorSays(t, fmt.Sprint("operation ", o, " to ", to), err, rpc.ErrRemote, "on a stream")
			}
		}
		membership{s2.Cluster}.NoteNonMember(9)
		s2.Cluster.mu.Lock()
		for proc := range uint64(maxProcessInfos) { // with n1, one too many
			s2.processInfoOf(wireName("gone", proc), proc, n1.Addr()).since = time.Time{}
		}
		s2.Cluster.mu.Unlock()
		expect.Equal(t, "seed quorum", s2.View().SeedQuorum, true)

		given := []any{t.Context(), "n1", process(n1.inc), []byte("echo"), [][]byte{}, func([]byte, error) {}}
		c := reflect.ValueOf(s2.Cluster)
		for i := range c.NumMethod() {
			if name := c.Type().Method(i).Name; name == "Leave" || name == "Close" {
				continue // the others would return early after them
			}
			args := make([]reflect.Value, c.Method(i).Type().NumIn())
			for j := range args {
				args[j] = reflect.ValueOf("n1") // for a variadic list of names
				for _, v := range given {
					if reflect.TypeOf(v).AssignableTo(c.Method(i).Type().In(j)) {
						args[j] = reflect.ValueOf(v)
					}
				}
			}
			c.Method(i).Call(args)
		}
		expect.Equal(t, "errors of Leave and Close", errors.Join(s2.Leave(t.Context()), s2.Close()), nil)
	})
}

func TestReconnectReplacesOnlyAStalledStream(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.three()
		s4 := w.start(4, w.dialing(4, 1, 2, 3))
		s4.Reconnect("n3")
		time.Sleep(time.Second)
		s4.balancer().route(1)
		w.net.Cut(at(4), at(3)) // its packets still arrive
		expect.Equal(t, "dials for a stream that worked", s4.Stats().Rejoins, 0)
		s4.Reconnect("n3")
		time.Sleep(20 * time.Millisecond)
		s4.mustEcho(t, "n3")
	})
}

func TestRequestsRunOnceAcrossStreams(t *testing.T) {
	scale.SkipIfQuick(t)
	inBubble(t, func(t *testing.T, w *world) {
		n1, _, _ := w.three()
		s4 := w.start(4, w.dialing(4, 1, 2, 3))
		const rounds, each = 10, 40 // more at once than the budget for retransmissions allows
		for round := range rounds {
			var pending []<-chan result
			for i := range each {
				msg := fmt.Sprint("echo ", round, i)
				pending = append(pending, s4.request("n1", msg), n1.request("s4", msg))
			}
			time.Sleep(time.Duration(round) * 70 * time.Microsecond)
			s4.balancer().closeAll()
			for _, done := range pending {
				if r := <-done; r.err != nil || r.took > 30*time.Millisecond {
					t.Fatalf("round %d: %+v", round, r)
				}
			}
			w.wantMembers("n1 n2 n3 s4", n1, s4)
			time.Sleep(100 * time.Millisecond)
		}
		n1.ranOnce(t, rounds*each)
		s4.ranOnce(t, rounds*each)
	})
}

func TestAnInstanceIsNeverLostOrDead(t *testing.T) {
	scale.SkipIfQuick(t)
	inBubble(t, func(t *testing.T, w *world) {
		var log testlog.Log
		cfg := w.joining("n1")
		cfg.Logger = log.Logger()
		n1 := w.start(1, cfg)
		s2, s3, s4 := w.start(2, w.dialing(2, 1)), w.start(3, w.dialing(3, 1)), w.start(4, w.dialing(4, 1))
		w.net.Isolate(at(3))
		w.crash(s4)
		expect.Equal(t, "error of Leave", s2.Leave(t.Context()), nil)
		w.wantMembers("n1 s3 s4", n1)
		expect.Equal(t, "proof of death", n1.Dead(t.Context(), "s4", process(s4.inc)), false)
		time.Sleep(2 * time.Minute) // the sessions end too
		w.wantMembers("n1", n1)
		w.wantLost("", n1, s3)
		expect.Equal(t, "unconnected servers", s3.Unconnected(), []string{"n1"})
		expect.Equal(t, "warnings of the server", log.Count(slog.LevelWarn), 0)
		w.net.Heal()
		w.awaitMembers(2*time.Second, "n1 s3", n1, s3)
		time.Sleep(10 * time.Millisecond)
		s3.mustEcho(t, "n1")
	})
}

func TestAServerIsNotUnconnectedWhileItsStreamIsReplaced(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		old, next := secret('a', 16), secret('b', 16)
		server, instance := w.joining("n1"), w.dialing(2, 1)
		server.Secrets, instance.Secrets = [][]byte{old, next}, [][]byte{old, next}
		n1, s2 := w.start(1, server), w.start(2, instance)
		expect.Equal(t, "error of SetSecrets", n1.SetSecrets([][]byte{next}), nil)
		expect.Equal(t, "error of SetSecrets", s2.SetSecrets([][]byte{next}), nil)
		redialed := false
		for range 4000 {
			time.Sleep(time.Millisecond / 2)
			redialed = redialed || len(s2.connected()) == 0
			expect.Equal(t, "unconnected servers", s2.Unconnected(), nil)
		}
		expect.Equal(t, "whether the stream has ended", redialed, true)
	})
}

func TestStartOfAnInstanceWithOtherSettings(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Config)
		want   error
		says   string
	}{
		"secret":   {func(c *Config) { c.Secrets = [][]byte{secret('b', 16)} }, errSecret, "give this node the secret"},
		"cluster":  {func(c *Config) { c.ClusterName = "other" }, errSecret, `cluster name than "other"`},
		"protocol": {func(c *Config) { c.oldest, c.newest = 3, 3 }, errMismatch, "upgrade the older node"},
		"address":  {func(c *Config) { c.Servers = []string{"http://jatah"} }, ErrConfig, `servers "http://jatah"`},
		"insecure": {func(c *Config) { c.Transport = nil }, ErrConfig, "set the secret of the servers"},
	} {
		inBubble(t, func(t *testing.T, w *world) {
			n1 := w.start(1, w.joining("n1"))
			cfg := w.dialing(2, 1, 9)
			c.change(&cfg)
			_, err := Start(t.Context(), cfg, Events{})
			expect.ErrorSays(t, name, err, c.want, c.says)
			w.wantMembers("n1", n1)
		})
	}
}

// One server still has an old secret. That is no reason to stop an application, and neither is a later mismatch.
func TestOnlyARejectionByAllServersFailsTheStart(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		var log testlog.Log
		old, next := secret('a', 16), secret('b', 16)
		c1, c2 := w.secured("n1", old), w.secured("n2", next)
		c1.Join, c2.Join = nil, nil
		n1, n2 := w.start(1, c1), w.start(2, c2)
		cfg := w.dialing(3, 2, 1, 1)
		cfg.Secrets, cfg.Logger = [][]byte{next}, log.Logger()
		s3 := w.start(3, cfg)
		w.wantMembers("n2 s3", s3)

		w.crash(n2)
		time.Sleep(30 * time.Second)
		expect.Equal(t, "lines about the secret", log.CountErrors(slog.LevelWarn, errSecret), 1)
		expect.Equal(t, "lines about the closed port", log.CountErrors(slog.LevelWarn, syscall.ECONNREFUSED), 1)
		expect.InRange(t, "dials in 30 s", s3.Stats().Rejoins, 30, 70)
		expect.Equal(t, "error of SetSecrets", s3.SetSecrets([][]byte{old}), nil)
		w.awaitMembers(3*time.Second, "n1 s3", n1, s3)
		expect.Equal(t, "error of SetSecrets", s3.SetSecrets([][]byte{old, next}), nil)
		w.within(time.Second, "the server knows both", func() bool { return len(n1.View().Members[1].Secrets()) == 2 })
	})
}

func TestAnInstanceFollowsTheSettingsOfTheServers(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		var interval atomic.Int64
		began := time.Now()
		s2, err := Start(t.Context(), w.dialing(2, 1), Events{Settings: func(s Settings) error {
			if s.SyncInterval == 70*time.Millisecond {
				return errors.New("impossible")
			}
			interval.Store(s.SyncInterval.Milliseconds())
			return nil
		}})
		expect.Equal(t, "error of a start without servers", err, nil)
		defer s2.Close()
		expect.Equal(t, "time of that start", time.Since(began), firstServerWait)
		expect.Equal(t, "its own interval", interval.Load(), 100)

		cfg := w.joining("n1")
		cfg.SyncInterval, cfg.Grace = 70*time.Millisecond, time.Second
		n1 := w.start(1, cfg)
		time.Sleep(5 * time.Second)
		expect.Equal(t, "members while it cannot follow", names(s2.View()), "s2")
		w.crash(n1)
		cfg.SyncInterval = 50 * time.Millisecond
		n1 = w.start(1, cfg)
		time.Sleep(2 * time.Second)
		expect.Equal(t, "the interval of the server", interval.Load(), 50)
		expect.Equal(t, "the longest grace", max(s2.View().Grace, n1.View().Grace), cfg.Grace)

		for _, size := range []int{3 << 20, 1} {
			n1.SetOffer(make([]byte, size))
			w.within(time.Second, "the offer has arrived", func() bool { return len(s2.Offer("n1")) == size })
		}
	})
}

func TestAnInstanceLooksBeyondAServerThatIsCutOff(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, _, _ := w.three()
		for _, other := range []int{2, 3} {
			w.net.Cut(at(1), at(other))
			w.net.Cut(at(other), at(1))
		}
		w.awaitMembers(time.Minute, "n1", n1)
		w.awaitMembers(time.Second, "n1 n2 n3 s4", w.start(4, w.dialing(4, 2, 1, 1)))
	})
}

func TestWritesOfAnInstanceReachAll(t *testing.T) {
	scale.SkipIfQuick(t)
	inBubble(t, func(t *testing.T, w *world) {
		_, rs := w.registered(3)
		put(t, rs[0], "early", "1")
		w.within(time.Minute, "the servers agree", func() bool { return sameContent(rs) })
		s4, s5, s6 := w.start(4, w.dialing(4, 1)), w.start(5, w.dialing(5, 2)), w.start(6, w.dialing(6, 3))
		rs = append(rs, s4.cfg.Register, s5.cfg.Register)
		expect.Equal(t, "content after Start", content(s6.cfg.Register), "early=1")
		w.crash(s6)
		time.Sleep(10 * time.Millisecond)

		put(t, s4.cfg.Register, "a", "1")
		expect.Equal(t, "error of Announce", s4.Announce(w.timeout(10*time.Millisecond), "a"), nil)
		expect.Equal(t, "all have it at once", sameContent(rs), true)

		put(t, s4.cfg.Register, "a", "2")
		_ = s4.Announce(w.timeout(0), "a")
		w.within(time.Second, "all have what its writer gave up on", func() bool { return sameContent(rs) })

		w.net.Isolate(at(4))
		put(t, s4.cfg.Register, "a", "3")
		expect.Equal(t, "Announce without servers", s4.Announce(t.Context(), "a"), context.DeadlineExceeded)
		w.net.Heal()
		w.within(5*time.Second, "all have what was written offline", func() bool { return sameContent(rs) })
	})
}

// A changed limit must arrive within two seconds, even if its push is missed and no stream reconnects.
func TestAnInstanceRepairsAMissedPush(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		_, rs := w.registered(3)
		s4 := w.start(4, w.dialing(4, 1, 2, 3))
		time.Sleep(10 * time.Second)
		for round := range 5 { // each later write comes just after a repair, which is the worst moment
			put(t, rs[0], "a", fmt.Sprint(round))
			for _, push := range rs[0].Pushes([]string{"a"}) {
				expect.Equal(t, "errors of the other servers", errors.Join(rs[1].Apply(push), rs[2].Apply(push)), nil)
			}
			w.within(2*time.Second, "the instance has the write", func() bool {
				return content(s4.cfg.Register) == content(rs[0])
			})
		}
	})
}

// A stream on real sockets leaves the connection pool, which would count all its input as memory and evict it.
func TestStreamsOnLoopbackAreExemptFromTheBoundsOnOutsiders(t *testing.T) {
	scale.SkipIfSmall(t)
	pool := connections.New(connections.Config{MaxMemory: 1, Logger: quiet()})
	server, err := Start(connections.NewContext(t.Context(), pool),
		Config{Name: "n1", Bind: "127.0.0.1:0", Logger: quiet()}, echo())
	expect.Equal(t, "error of Start", err, nil)
	defer server.Close()
	var callers sync.WaitGroup
	for i := range 3 {
		c := startReal(t, Config{Name: fmt.Sprint("s", i), Servers: []string{server.Addr().String()}}, Events{})
		until(t, "two members", func() bool { return len(c.View().Members) == 2 })
		for _, size := range []int{10, 1 << 20} {
			callers.Go(func() {
				for range 5 {
					if got, err := c.Call(t.Context(), "n1", make([]byte, size)); len(got) != size {
						t.Errorf("%d of %d bytes came back: %v", len(got), size, err)
					}
				}
			})
		}
	}
	callers.Wait()
	until(t, "the pool is empty", func() bool { return pool.Stats().Bytes == 0 })
	expect.Equal(t, "evictions", pool.Stats().EvictedForMemory, 0)
}
