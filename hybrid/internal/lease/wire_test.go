package lease

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func FuzzReceive(f *testing.F) {
	w, sizes := newWorld(f, 1, setup{nodes: 3}), make(map[int]bool)
	w.tap = func(from, to *process, msg []byte) {
		if !sizes[len(msg)] {
			sizes[len(msg)] = true
			f.Add(from.Name, uint8(to.Process-1), msg)
		}
	}
	w.settle()
	f.Fuzz(func(t *testing.T, from string, to uint8, msg []byte) {
		w := newWorld(t, 1, setup{nodes: 3})
		w.tolerant = true
		for range 2 { // without a cluster, and with one
			w.run(sec)
			p := w.all[to%3]
			p.Receive(w.clock(p), from, msg[:len(msg)/2])
			p.Receive(w.clock(p), from, msg)
		}
		w.run(sec)
	})
}

func TestPanicOfTheLibraryMakesANewVoter(t *testing.T) {
	w := newWorld(t, scale.FirstSeed(), setup{nodes: 3}).settle()
	w.tolerant = true
	lead, p := w.leader(), w.other()
	body, _ := proto.Marshal(&raftpb.Message{
		Type: raftpb.MsgHeartbeat.Enum(), From: &lead.self.id, To: &p.self.id, Term: &p.term, Commit: new(uint64(999)),
	})
	lead.send(p.Peer, &message{kind: kindRaft, cluster: p.view.Cluster, body: body})
	w.await("the panic", 10*ms, func() bool { return p.panics > 0 })
	w.tolerant, p.panics = false, 0
	if w.await("the return", sec, w.whole); w.twice > 0 {
		t.Errorf("two deciders %d times", w.twice)
	}
}

func TestATruncatedMessageIsIgnored(t *testing.T) {
	w := newWorld(t, scale.FirstSeed(), setup{nodes: 3}).settle()
	lead, p := w.leader(), w.other()
	var sent []byte
	w.tap = func(_, _ *process, msg []byte) { sent = msg }
	lead.request(p.Peer)
	req := sent
	received := func(msg []byte) bool {
		p.Receive(w.clock(p), lead.Name, msg)
		return p.contact(lead.Peer).last.seq == lead.seq
	}
	for size := range len(req) {
		if received(req[:size]) {
			t.Fatalf("the first %d of %d bytes were taken for a message", size, len(req))
		}
	}
	if !received(req) {
		t.Error("the whole message was ignored")
	}
}
