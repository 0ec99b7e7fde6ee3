package operation

import (
	"slices"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// This file has the events in which a replica starts although it cannot join a cluster. The replica must serve within
// longestStart, and checkResponse accepts an error only under fallback wait.

// grace is how long peers without a quorum wait before they form a cluster of their own.
const grace = time.Minute

// startsWithLimits reports whether a replica knows the current limits before it has joined.
func (s *simulation) startsWithLimits() bool {
	return s.origin == fromCode || s.origin == fromConfig && s.servers == 0
}

// startsInOutages returns the events of the fleet in which a replica gets requests although it may be unable to join.
func (s *simulation) startsInOutages() []func() {
	switch {
	case !s.startsWithLimits():
		return nil
	case s.servers > 0: // outage also starts an instance
		return []func(){s.lateNetwork}
	case len(s.processes) == 1:
		return []func(){s.lateNetwork, s.lateNetwork, s.crashOfOnlyPeer}
	case len(s.processes) == 2:
		return []func(){s.lateNetwork, s.silentHost, s.restartBesideSilentHost}
	default:
		return []func(){s.lateNetwork, s.silentHost}
	}
}

// delayNetwork keeps a new process from joining for longer than Start may take, but not for so long that a peer gets
// ready without a cluster. The channel closes when the network works.
func (s *simulation) delayNetwork(p *process) <-chan struct{} {
	const network, dns, udp = "the network", "DNS", "UDP"
	late, delay := oneOf(s.random, network, dns, udp), between(s.random, longestStart+time.Second, 20*time.Second)
	if s.servers > 0 { // an instance sends no datagrams, and the other instances need DNS
		late = network
	}
	s.note("  %s of %v comes after %v", late, p, delay)
	switch late {
	case network:
		s.Net.Isolate(p.addr())
	case dns:
		s.dns.Fail(dnsTimeout)
	case udp:
		s.firewall.Set(testnode.Rules{DropsUDP: func(from, to string, _ []byte) bool {
			return from == p.addr() || to == p.addr()
		}})
	}
	works := make(chan struct{})
	time.AfterFunc(delay, func() {
		s.Net.Reconnect(p.addr())
		s.dns.Heal()
		s.firewall.Set(testnode.Rules{})
		close(works)
	})
	return works
}

// lateNetwork adds a replica that gets requests before it can join. The other nodes have no fault, so all promises hold
// for their requests. The owners must learn afterwards what the new replica has admitted.
func (s *simulation) lateNetwork() {
	s.begin(degraded, "a replica serves before its network works")
	p := s.newProcess(mainService)
	s.period().alone = p
	works := s.delayNetwork(p)
	s.start(s.release, p)
	s.spendDuringOutage(p)
	s.attack()
	<-works
	s.awaitJoin(p)
}

// rolloutWithLateNetwork replaces a peer by one that cannot join at first. Ready paces the rollout, so no promise is
// weakened, and even a single peer keeps its counts.
func (s *simulation) rolloutWithLateNetwork() {
	s.begin(degraded, "a rollout whose network comes late")
	old, p := oneOf(s.random, s.processes...), s.newProcess(mainService)
	works := s.delayNetwork(p)
	s.startPaced(s.release, p)
	s.stop(old)
	<-works
}

// awaitJoin waits until a node whose network works has found its cluster.
func (s *simulation) awaitJoin(p *process) {
	node := testnode.Internal(p.node)
	for end := s.now() + 10*time.Second; node.Engine().Info().Lease <= 0; time.Sleep(tick / 10) {
		if s.now() > end {
			s.fail("%v has not joined: %v", p, p.node.Ready())
			break
		}
	}
	s.note("  %v has joined", p)
	p.joined = s.now()
}

// silence ends a peer with its host, and leaves its address in DNS. The result starts the host and the peer again.
func (s *simulation) silence(p *process) (restart func()) {
	s.note("  the host of %v goes silent; the leader is %s", p, p.node.Inspect().Info().Leader)
	s.Net.Isolate(p.addr())
	s.kill(p)
	s.silent.Store(p)
	return func() {
		s.Net.Reconnect(p.addr())
		s.silent.Store(nil)
		s.start(s.release, p.successor())
	}
}

// silentHost starts a peer just after a host has gone silent, which is usually that of the leader. If that leaves one
// of two peers, there is no cluster to join until grace ends.
func (s *simulation) silentHost() {
	leader := s.processes[slices.IndexFunc(s.processes, (*process).leads)]
	victim, p := oneOf(s.random, leader, oneOf(s.random, s.processes...)), s.newProcess(mainService)
	waitsForGrace := victim == leader && len(s.processes) == 2
	if waitsForGrace {
		s.begin(isolated, "the leader of two goes silent, and a peer starts")
		s.period().alone = p
	} else if victim == leader || len(s.processes) == 2 { // the other peer has no quorum until it has taken over
		s.begin(isolated, "a host goes silent, and a peer starts")
	} else {
		s.begin(failover, "a host goes silent, and a peer starts")
	}
	restart := s.silence(victim)
	time.Sleep(between(s.random, 0, 3*time.Second))
	s.start(s.release, p)
	s.attack()
	if waitsForGrace {
		s.spendDuringOutage(p)
		time.Sleep(grace)
	}
	s.awaitJoin(p)
	time.Sleep(forgetting)
	restart()
}

// restartBesideSilentHost restarts one of two peers while the host of the other is silent, so all counts are lost. That
// host comes back before or after the peer has formed a cluster of its own.
func (s *simulation) restartBesideSilentHost() {
	s.begin(lostState, "one of two hosts goes silent, and the other peer restarts")
	restart := s.silence(oneOf(s.random, s.processes...))
	time.Sleep(between(s.random, time.Second, 10*time.Second))
	old := s.processes[0]
	p := old.successor()
	s.exit(old)
	s.period().alone = p
	s.start(s.release, p)
	s.spendDuringOutage(p)
	s.attack()
	time.Sleep(oneOf(s.random, 15*time.Second, grace+10*time.Second))
	restart()
	s.awaitJoin(p)
}

func (s *simulation) crashOfOnlyPeer() {
	s.begin(lostState, "a crash of the only peer")
	p := s.processes[0]
	s.kill(p)
	time.Sleep(between(s.random, 0, 2*time.Second))
	s.start(s.release, p.successor())
}
