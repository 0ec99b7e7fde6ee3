package hybrid

import (
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/longer"
)

// useAll takes 40 tokens of each key, and gives it a value.
func (n *simNode) useAll() {
	for _, key := range n.w.keys {
		n.user(key).passes(40)
		n.user(key).do("fill", key, 5)
	}
	n.w.sleep(3 * sec)
}

// changeAll changes each key, deletes its value, and takes one token.
func (n *simNode) changeAll(change func(user)) {
	for _, key := range n.w.keys {
		change(n.user(key))
		n.user(key).do("del", key)
	}
	n.w.sleep(sec)
	n.takeEach(1)
	n.w.sleep(40 * sec) // the owners forget the deleted values
}

// allHave checks the tokens of each key, and that it has no value.
func (n *simNode) allHave(tokens float64) {
	n.w.t.Helper()
	for _, key := range n.w.keys {
		u := n.user(key)
		u.check(u.do("get", key) == "", "the deleted value is back")
		u.has(tokens)
	}
}

// In each story, n0 has made a change alone. The use that the change concerns is in the files of n1 and n2.
var lateFileStories = map[string]func(w *world, saved files){
	"the others join": func(w *world, _ files) { w.reviveAll(w.nodes[1:]...) },
	"the first node restarts": func(w *world, saved files) {
		saved.write(w.nodes[0])
		w.killAll()
		w.reviveAll(w.nodes...)
	},
	"the others start before it": func(w *world, saved files) {
		saved.write(w.nodes[0])
		w.killAll()
		w.reviveAll(w.nodes[1:]...)
		w.reviveAll(w.nodes[0])
	},
}

func TestAChangeHoldsForUseThatArrivesLater(t *testing.T) {
	longer.Only(t)
	for storyName, story := range lateFileStories {
		for changeName, c := range laterChanges {
			for _, lost := range []string{"", "n0"} {
				t.Run(fmt.Sprintf("%s/%s/lost file %q", storyName, changeName, lost), func(t *testing.T) {
					w, saved := savingWorld(t)
					w.nodes[0].useAll()
					saved.write(w.nodes...)
					delete(saved, lost)
					w.killAll()
					w.reviveAll(w.nodes[0])
					w.nodes[0].changeAll(c.change)
					story(w, saved)
					w.nodes[0].allHave(c.left - 1)
					w.nodes[1].kill() // the backups must agree
					w.reviveAll()
					w.nodes[0].allHave(c.left - 1)
				})
			}
		}
	}
}

// A refund is for the use before it. What another cluster has admitted afterwards stays used.
func TestARefundIsNotKeptForLaterUse(t *testing.T) {
	w, saved := savingWorld(t)
	for _, key := range w.keys {
		w.nodes[0].user(key).refund(30)
	}
	w.sleep(sec)
	saved.write(w.nodes[0])
	w.killAll()
	w.reviveAll(w.nodes[1:]...)
	w.nodes[1].takeEach(40)
	w.reviveAll(w.nodes[0])
	w.nodes[0].allHave(60)
}

// A node alone writes neither a history nor version vectors. n2 reads its file at each start.
func TestTheFileOfANodeAloneUndoesNoLaterChange(t *testing.T) {
	for name, c := range laterChanges {
		t.Run(name, func(t *testing.T) {
			w, saved := savingWorld(t)
			lone := loneUser(t, w.spec, Config{})
			serveCounters(lone.e)
			lone.w.keys = w.keys
			lone.useAll()
			saved["n2"] = lone.e.Snapshot(time.Unix(0, worldEpoch))
			restart := func() {
				w.nodes[2].kill()
				w.reviveAll()
				w.reviveAll(w.nodes[2])
			}
			restart()
			w.nodes[0].changeAll(c.change)
			restart()
			w.nodes[0].allHave(c.left - 1)
		})
	}
}

// A node alone reads the files of a cluster. One of them is old.
func TestAnOldFileUndoesNothingAtANodeAlone(t *testing.T) {
	for name, c := range laterChanges {
		for _, order := range [][]string{{"n0", "n1", "n2"}, {"n2", "n1", "n0"}} {
			t.Run(fmt.Sprint(name, order), func(t *testing.T) {
				w, saved := savingWorld(t)
				w.nodes[0].useAll()
				saved.write(w.nodes[2])
				w.nodes[0].changeAll(c.change)
				saved.write(w.nodes[:2]...)
				lone := loneUser(t, w.spec, Config{})
				serveCounters(lone.e)
				lone.w.keys, lone.w.now, lone.w.queue = w.keys, w.now, nil
				for _, node := range order {
					err := lone.e.Restore(time.Unix(0, worldEpoch+w.now), saved[node])
					lone.check(err == nil, "%v", err)
				}
				lone.allHave(c.left - 1)
			})
		}
	}
}

// n2 is away when the others reset the keys, or remove the limit. It keeps the share of a key that nobody has changed.
func TestAnOldShareUndoesNoLaterChange(t *testing.T) {
	for name, untouched := range map[string]float64{"reset": 60, "removed limit": 100} {
		for _, allStop := range []bool{false, true} {
			t.Run(fmt.Sprint(name, allStop), func(t *testing.T) {
				spec, saved := slow(300), files{}
				spec.Mode = Split
				w := newWorld(t, *firstSeed, 3, spec, 12)
				w.cfg.Saves, w.onBoot = true, saved.restorer(w)
				away := w.start(3).nodes[2]
				for _, key := range append(w.keys, "untouched") {
					away.user(key).passes(40)
				}
				saved.write(away)
				away.kill()
				w.reviveAll()
				for _, key := range w.keys {
					laterChanges[name].change(w.nodes[0].user(key))
				}
				if allStop {
					saved.write(w.nodes[:2]...)
					w.killAll()
					w.reviveAll(w.nodes...)
				} else {
					w.reviveAll(away)
				}
				away.allHave(100)
				away.user("untouched").has(untouched)
			})
		}
	}
}

// The other nodes still have the limit, so the keys that they own stay used.
func TestALimitRemovedAtABackupKeepsItsUse(t *testing.T) {
	for name, fail := range map[string]func(*world, files){
		"all crash, and it starts first": func(w *world, saved files) {
			saved.write(w.nodes...)
			w.killAll()
			w.reviveAll(w.nodes[2])
			w.reviveAll(w.nodes[:2]...)
		},
		"an owner crashes": func(w *world, _ files) {
			w.nodes[2].limit = w.nodes[2].define(w.spec)
			w.nodes[1].kill()
			w.reviveAll()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, saved := savingWorld(t)
			var keys []string
			for i := range 50 {
				if key := fmt.Sprint(i); w.owner(key) != w.nodes[2] {
					keys = append(keys, key)
				}
			}
			w.keys = keys
			w.nodes[0].takeEach(40)
			w.sleep(sec)
			w.nodes[2].e.Remove("api")
			w.sleep(10 * sec)
			fail(w, saved)
			w.nodes[0].allHave(60)
		})
	}
}

// n2 starts alone with a file from before the change, and admits a token of each key. Then the newer files arrive.
func TestAChangeHoldsForKeysThatWereUsedMeanwhile(t *testing.T) {
	for _, name := range []string{"reset", "refund"} {
		t.Run(name, func(t *testing.T) {
			w, saved := savingWorld(t)
			w.nodes[0].useAll()
			saved.write(w.nodes[2])
			w.nodes[0].changeAll(laterChanges[name].change)
			saved.write(w.nodes[:2]...)
			w.killAll()
			w.reviveAll(w.nodes[2])
			w.nodes[2].takeEach(1)
			w.reviveAll(w.nodes[:2]...)
			w.nodes[0].allHave(laterChanges[name].left - 2)
		})
	}
}

// Owners and backups keep the latest deletions.
func TestDeletionsHaveABound(t *testing.T) {
	const maxKeys = 32 * 100
	w, saved := newWorld(t, *firstSeed, 3, slow(100), 6), files{}
	w.cfg.Saves, w.cfg.MaxKeys, w.onBoot = true, maxKeys, saved.restorer(w)
	first := w.start(3).nodes[0]
	first.useAll()
	saved.write(w.nodes[2])
	w.killAll()
	w.reviveAll(w.nodes[:2]...)
	for i := range 3000 {
		first.user("k").do("del", fmt.Sprint("never-", i))
	}
	first.changeAll(user.reset)
	for _, n := range w.alive() {
		if m := n.e.Memory(); m.Keys > maxKeys/32+6 || m.Used > 32<<10 {
			t.Errorf("%s has %+v", n.name, m)
		}
	}
	w.reviveAll(w.nodes[2])
	first.allHave(99)
}
