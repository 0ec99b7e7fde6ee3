package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"github.com/jatah-io/jatah/internal/wire"
)

// ErrAlive means that Forget was called for a living member.
var ErrAlive = errors.New("jatah: member is alive")

// op is the type of a control message.
type op uint8

const (
	opLeave  op = iota + 1 // the sender leaves in good order
	opForget               // forget the lost member Name, process Proc
	opMeta                 // the sender's metadata is Data now
	opDigest               // the answer is the digest of all living processes the receiver knows
	opPing                 // ping the process with wire name Name at Addr; the answer is one byte, 1 for alive
	opPush                 // Data has records of the register
	opPull                 // Data has the sums of the sender's register; the answer has records
	opEcho                 // Proc is answerInPacket or answerOverStream; Data is padding
)

// control is the body of a kindControl frame.
type control struct {
	Op   op
	Name string
	Addr string
	Proc uint64
	Data []byte
}

// sendControl sends a control message to one process and waits for the answer.
func (c *Cluster) sendControl(ctx context.Context, p *peer, m control) ([]byte, error) {
	return c.roundTrip(ctx, p, kindControl, wire.Marshal(&m))
}

// livePeers lists the processes that have neither left nor been proven dead.
func (c *Cluster) livePeers() []*peer {
	c.mu.Lock()
	var all []*peer
	for _, p := range c.peers {
		if p.live() {
			all = append(all, p)
		}
	}
	c.mu.Unlock()
	return all
}

// sendControlAll sends a control message to some processes and waits for all answers.
// It returns the errors of members only.
func (c *Cluster) sendControlAll(ctx context.Context, all []*peer, m control) error {
	errs := make([]error, len(all))
	var wg sync.WaitGroup
	for i, p := range all {
		wg.Go(func() {
			if _, err := c.sendControl(ctx, p, m); err != nil && c.snap.Load().byName[p.name] == p {
				errs[i] = err
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// controlTimeout is how long a process may take to answer, before this node exchanges states with it instead.
const controlTimeout = 2 * time.Second

// broadcastMeta tells all processes that this one is now a member.
// Gossip alone sometimes misses a node, which would then wait 15 seconds or more for an exchange of states.
// A process that does not know this one gets such an exchange at once.
func (c *Cluster) broadcastMeta() {
	c.mu.Lock()
	m := control{Op: opMeta, Data: c.metaBytes}
	for _, p := range c.peers {
		if !p.live() {
			continue
		}
		c.spawn(func() {
			ctx, cancel := context.WithTimeout(c.ctx, controlTimeout)
			defer cancel()
			if _, err := c.sendControl(ctx, p, m); err != nil && c.ctx.Err() == nil {
				_ = c.pushPull(p.addr())
			}
		})
	}
	c.mu.Unlock()
}

// compareDigests asks a random process for its digest of living processes. If they differ, the two exchange states.
// Gossip sometimes misses a node, and this finds it within seconds. It costs two small packets every few seconds.
func (c *Cluster) compareDigests() {
	all := c.livePeers()
	if len(all) == 0 {
		return
	}
	p := all[rand.IntN(len(all))]
	ctx, cancel := context.WithTimeout(c.ctx, controlTimeout)
	defer cancel()
	theirs, err := c.sendControl(ctx, p, control{Op: opDigest})
	same := err == nil && len(theirs) == 8 && binary.BigEndian.Uint64(theirs) == c.digest()
	if !same && c.ctx.Err() == nil { // no answer: it may not know us
		_ = c.pushPull(p.addr())
	}
}

// digest hashes the living processes and the metadata that affects views. The order does not matter.
func (c *Cluster) digest() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	sum := digestOne(&c.meta)
	for _, p := range c.peers {
		if !p.left {
			sum += digestOne(&p.meta)
		}
	}
	return sum
}

func digestOne(m *meta) uint64 {
	return mix(process(m.Incarnation)<<2 ^ uint64(m.State) ^ m.Claim<<48)
}

// mix is the finalizer of splitmix64 (Steele, Lea, Flood, 2014). It makes the sums of different sets differ.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// handleControl acts on a control message.
func (c *Cluster) handleControl(from *peer, b []byte) ([]byte, error) {
	var m control
	if err := wire.Unmarshal(b, &m); err != nil {
		return nil, err
	}
	switch m.Op {
	case opLeave:
		c.mu.Lock()
		from.left = true
		c.mu.Unlock()
		c.refreshView()
		return nil, nil
	case opForget:
		c.mu.Lock()
		c.forget(m.Name, m.Proc)
		c.mu.Unlock()
		c.refreshView()
		return nil, nil
	case opMeta:
		return nil, c.takeMeta(from, m.Data)
	case opDigest:
		return binary.BigEndian.AppendUint64(nil, c.digest()), nil
	case opPing:
		if _, err := netip.ParseAddrPort(m.Addr); err != nil {
			return nil, fmt.Errorf("%w: control: address %q", wire.ErrMalformed, m.Addr)
		}
		if c.ping(m.Name, m.Addr) {
			return []byte{1}, nil
		}
		return []byte{0}, nil
	case opPush:
		c.takeRecords(from, m.Data)
		return nil, nil
	case opPull:
		return c.answerPull(m.Data)
	case opEcho:
		if m.Proc == answerInPacket {
			return nil, nil
		}
		return make([]byte, c.space), nil // too large for a packet
	}
	return nil, fmt.Errorf("%w: control: operation %d", wire.ErrMalformed, m.Op)
}

// takeMeta applies the metadata that a process has sent directly.
func (c *Cluster) takeMeta(from *peer, encoded []byte) error {
	name, m, err := decodeMeta(from.wire, encoded)
	if err != nil || name != from.name {
		return fmt.Errorf("%w: control: metadata", wire.ErrMalformed)
	}
	if err := c.compatible(name, &from.node, &m); err != nil {
		return err
	}
	c.mu.Lock()
	from.update(m)
	c.mu.Unlock()
	c.refreshView()
	return nil
}

// forgetTimeout is how long Forget goes on telling one member.
const forgetTimeout = 5 * time.Second

// Forget drops a lost member, here at once and at the other members as they hear of it.
// That counts as proof of its death: see Dead. Errors: ErrAlive, ErrUnknownMember if it is not lost.
func (c *Cluster) Forget(name string) error {
	c.mu.Lock()
	l, ok := c.lost[name]
	if !ok || name == c.cfg.Name {
		c.mu.Unlock()
		if _, ok := c.View().Member(name); ok {
			return fmt.Errorf("%w: %q", ErrAlive, name)
		}
		return fmt.Errorf("%w: %q is not lost", ErrUnknownMember, name)
	}
	c.forget(name, process(l.inc))
	c.mu.Unlock()
	c.refreshView()
	c.spawn(func() {
		ctx, cancel := context.WithTimeout(c.ctx, forgetTimeout)
		defer cancel()
		// A member that misses this message learns the news from its next exchange of states.
		_ = c.sendControlAll(ctx, c.livePeers(), control{Op: opForget, Name: name, Proc: process(l.inc)})
	})
	return nil
}

// forget drops a lost process, and keeps other nodes' reports from bringing it back. If this node notices the failure
// only later, the process does not count as lost then. Called with mu held.
func (c *Cluster) forget(name string, proc uint64) {
	if checkName(name) != nil {
		return
	}
	if l, ok := c.lost[name]; ok && process(l.inc) == proc {
		delete(c.lost, name)
	}
	c.forgotten[name] = proc
}

// sharedState travels with memberlist's exchange of states. It tells a newcomer about lost and forgotten members.
type sharedState struct {
	Lost      []sharedLost
	Forgotten []sharedName
}

type sharedLost struct {
	Name        string
	Addr        string
	Incarnation Incarnation
	Claim       uint64
	Age         time.Duration // not a time of day, because clocks differ
	Left        bool
}

type sharedName struct {
	Name string
	Proc uint64
}

func (c *Cluster) localState() []byte {
	now := time.Now()
	var s sharedState
	c.mu.Lock()
	for name, l := range c.lost {
		s.Lost = append(s.Lost, sharedLost{
			Name: name, Addr: l.addr.String(), Incarnation: l.inc, Claim: l.claim, Age: now.Sub(l.since), Left: l.left,
		})
	}
	for name, proc := range c.forgotten {
		s.Forgotten = append(s.Forgotten, sharedName{Name: name, Proc: proc})
	}
	c.mu.Unlock()
	return wire.Marshal(&s)
}

// mergeState merges another node's sharedState. memberlist calls it without its lock.
func (c *Cluster) mergeState(b []byte) {
	var s sharedState
	if err := wire.Unmarshal(b, &s); err != nil {
		c.counters.dropMalformed.Add(1)
		return
	}
	now := time.Now()
	c.mu.Lock()
	for _, f := range s.Forgotten {
		if !c.aliveLocked(f.Proc) {
			c.forget(f.Name, f.Proc)
		}
	}
	for _, l := range s.Lost {
		c.mergeLost(l, now)
	}
	c.boundLost(now)
	c.mu.Unlock()
	c.refreshView()
}

// mergeLost merges another node's report of a lost member. A known loss keeps its time, or repeated reports would keep
// it young for ever. Called with mu held.
func (c *Cluster) mergeLost(l sharedLost, now time.Time) {
	proc := process(l.Incarnation)
	if p := c.peers[proc]; p != nil && l.Left {
		p.left = true // memberlist lists it as alive until gossip has brought its leave
	}
	addr, err := netip.ParseAddrPort(l.Addr)
	malformed := err != nil || checkName(l.Name) != nil || l.Age < 0
	forgotten := c.forgotten[l.Name] == proc
	self := l.Name == c.cfg.Name && proc == process(c.meta.Incarnation)
	alive := self || c.aliveLocked(proc)
	if malformed || forgotten || alive {
		return
	}
	t := c.processInfoOf(l.Name, proc, addr)
	if l.Left {
		t.left = true
	}
	got := lostMember{addr: addr, inc: l.Incarnation, claim: l.Claim, since: now.Add(-l.Age), left: l.Left}
	known, ok := c.lost[l.Name]
	switch {
	case !ok, known.claim < got.claim:
		c.lost[l.Name] = got
	case process(known.inc) == proc && got.left && !known.left:
		known.left = true // its leave reached others and not us
		c.lost[l.Name] = known
	}
}

// aliveLocked reports whether a process is alive. If a later process holds its name, the next rebuild drops the name
// from the lost members.
func (c *Cluster) aliveLocked(proc uint64) bool {
	p := c.peers[proc]
	return p != nil && p.live()
}
