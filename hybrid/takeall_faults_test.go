package hybrid

import (
	"context"
	"errors"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/longer"
)

// storm sends take-alls of random keys to random nodes, until the given time.
func (w *world) storm(perSecond, until int64) {
	if w.now >= until {
		return
	}
	w.after(w.uniform(2*sec/perSecond), func() { w.storm(perSecond, until) })
	n := w.nodes[w.rng.IntN(len(w.nodes))]
	if !n.serves() {
		return
	}
	var takes []Take
	var twins []func(Decision)
	for _, i := range w.rng.Perm(len(w.keys))[:2+w.rng.IntN(2)] {
		take := Take{Limit: n.limit, Key: w.keys[i], Cost: 1 + w.rng.Int64N(3)}
		takes, twins = append(takes, take), append(twins, n.offer(take.Key, take.Cost))
	}
	x := n.e.BeginAll(context.Background(), takes)
	n.finish(x, func(all AllDecision) {
		for i, d := range all.Decisions {
			if all.Err != nil || d.OK && !all.OK { // this key is not to blame
				d = Decision{Source: SourceDeny}
			}
			if standIn := x.parts[i].standIn; standIn != nil { // each take has one part
				n.standIn = standIn.Name
			}
			twins[i](d)
			n.standIn = ""
		}
	})
	n.settle()
}

// finish is All.Finish with a callback.
func (n *simNode) finish(x *All, then func(AllDecision)) {
	select {
	case <-x.done:
		then(x.Finish(context.Background()))
	default:
		n.after(ms, func() { n.finish(x, then) })
	}
}

// Take-alls keep the promises of takes, and leave nothing behind.
func TestTakeAllUnderFaults(t *testing.T) {
	for i, faults := range []string{"c", "r", "p", "s", "pascrjl"} {
		eachSeed(t, faults, func(t *testing.T, seed uint64) {
			longer.Unless(t, len(faults) > 1)
			v := int(seed) + i
			s := schedule{spec: testSpec(20, 40).in(Mode(v/2%2), Fallback(v%2)), loss: 0.02, faults: faults}
			w := newWorld(t, seed, 5, s.spec, 4).start(4)
			w.loss = s.loss
			w.storm(150, 45*sec)
			w.suffer(faults, 4, func() {})
			w.recover()
			w.verifyFaults(0, s.perLoss(20))
			for _, key := range w.keys {
				if d := w.alive()[0].ask(key, 40); !d.OK {
					t.Errorf("%s is not full in the end: %+v", key, d)
				}
			}
		})
	}
}

func TestTakeAllThatIsGivenUpCostsNothing(t *testing.T) {
	w := usedWorld(t, 3, slow(200))
	n := w.nodes[0]
	var takes []Take
	for _, key := range w.keys {
		takes = append(takes, Take{Limit: n.limit, Key: key, Cost: 4})
	}
	w.mute(w.nodes[1]) // so that some parts are decided by fallback
	if all := n.e.TakeAll(impatient(), takes); all.OK || !errors.Is(all.Err, context.Canceled) {
		t.Errorf("%+v", all)
	}
	n.settle()
	w.after(2*tick, w.mend)
	w.sleep(sec)
	w.verifyQuotas()
}
