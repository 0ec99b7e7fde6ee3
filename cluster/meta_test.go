package cluster

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func FuzzMeta(f *testing.F) {
	m := meta{Format: metaVersion, Incarnation: 7 << 24, HTTP: "a:1", Version: "v", Partitions: 271}
	b := m.encode()
	f.Add(wireName("n1", 7), b)
	f.Add("n1", []byte{0xc0})
	f.Fuzz(func(t *testing.T, wire string, in []byte) {
		name, m, err := decodeMeta(wire, in)
		if err == nil && wireName(name, process(m.Incarnation)) != wire {
			t.Errorf("%q passes with incarnation %x", wire, m.Incarnation)
		}
	})
}

func TestMetaFitsMemberlist(t *testing.T) {
	c, err := Config{
		Name: strings.Repeat("n", 128), Version: strings.Repeat("v", 64), Grace: Never,
		HTTP: strings.Repeat("h", 200),
	}.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	c.Ring.Seed, c.Ring.Partitions = 1<<63, 1<<20
	n := newMeta(c, 1<<63, time.Unix(0, 0))
	n.Claim, n.Started = 1<<63, 1<<62
	n.Moves, n.Addr = 1<<31, "[fd00:1111:2222:3333:4444:5555:6666:7777]:17946"
	n.Secrets = strings.Repeat("s", MaxSecrets*fingerprintSize)
	n.Sync, n.Settle = Never, Never
	b := n.encode()
	expect.InRange(t, "size of the largest metadata", len(b), 0, 512)
	name, got, err := decodeMeta(wireName(c.Name, process(1<<63)), b)
	expect.Equal(t, "error of decodeMeta", err, nil)
	expect.Equal(t, "decoded name", name, c.Name)
	expect.Equal(t, "decoded metadata", got, n)
}

func TestOutranksIsATotalOrder(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	draw := func() meta {
		return meta{State: state(r.IntN(2)), Claim: uint64(r.IntN(2)), Started: int64(r.IntN(2)),
			Incarnation: uint64(r.IntN(3))}
	}
	for range 5000 {
		a, b, c := draw(), draw(), draw()
		if a != b && a.outranks(&b) == b.outranks(&a) {
			t.Fatalf("between %+v and %+v", a, b)
		}
		if chained := a.outranks(&b) && b.outranks(&c); chained && !a.outranks(&c) {
			t.Fatalf("no order among %+v, %+v, %+v", a, b, c)
		}
	}
}
