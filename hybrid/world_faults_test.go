package hybrid

import "cmp"

// The kinds of faults for world.strike.
const (
	faultPartition = 'p' // the members fall into two groups that do not hear each other
	faultOneWay    = 'a' // some links are cut in one direction; gossip finds a way round, views stay
	faultPause     = 's' // a process is stopped, perhaps for so long that it is declared dead
	faultCrash     = 'c'
	faultHost      = 'h' // a host dies: nobody gets proof
	faultRestart   = 'r' // under its old name, at once or a little later
	faultLeave     = 'l' // in good order
	faultJoin      = 'j'
	faultRumour    = 'w' // the others declare a member dead that lives and is reached
	faultRolling   = 'R' // every member in turn leaves and comes back
)

// gossip changes the view of each node that can hear the news, at a separate moment within d.
func (w *world) gossip(about int, d int64, change func(*simNode)) {
	for _, n := range w.nodes {
		w.after(w.uniform(cmp.Or(w.word, d)), func() {
			if n.alive && !n.paused && (n.id == about || !w.cut[[2]int{about, n.id}]) {
				change(n)
				n.push()
			}
		})
	}
}

// detect waits for 4 to 6 s at each node. The node then declares the unreachable members dead.
func (w *world) detect() {
	for _, n := range w.nodes {
		w.after(4*sec+w.uniform(2*sec), func() {
			if !n.alive || n.paused {
				return
			}
			for i := range n.view {
				o := w.nodes[i]
				if i != n.id && (!o.alive || o.paused || w.cut[[2]int{i, n.id}] && w.cut[[2]int{n.id, i}]) {
					delete(n.view, i)
				}
			}
			n.push()
		})
	}
}

// meet spreads the word that a node is alive.
func (w *world) meet(id int) {
	w.gossip(id, sec/2, func(n *simNode) {
		if w.nodes[id].alive {
			n.view[id] = w.nodes[id].process
		}
		if n.id == id {
			for _, o := range w.nodes {
				if o.alive && !o.paused {
					n.view[o.id] = o.process
				}
			}
		}
	})
}

// victim is the owner half of the time, else anybody of the first n nodes.
func (w *world) victim(n int) *simNode {
	if w.rng.IntN(2) == 0 {
		if o := w.owner(w.keys[0]); o.id < n {
			return o
		}
	}
	return w.nodes[w.rng.IntN(n)]
}

// strike lets one fault happen now, among the first n nodes; node n is a spare that may join.
func (w *world) strike(kind rune, n int) {
	x := w.victim(n)
	switch kind {
	case faultPartition:
		w.split(n)
	case faultOneWay:
		for i := range n {
			for j := range n {
				if i != j && w.rng.Float64() < 0.3 {
					w.cut[[2]int{i, j}] = true
				}
			}
		}
		w.after(8*sec, w.heal)
	case faultPause:
		if !x.alive {
			return
		}
		x.paused = true
		w.detect()
		w.after(200*ms+w.uniform(9*sec), func() {
			x.paused = false
			w.after(100*ms, func() { w.meet(x.id) })
		})
	case faultCrash, faultHost:
		x.kill()
		x.hostDown = kind == faultHost
		w.detect()
	case faultRestart:
		x.kill()
		w.after(sec/2+w.uniform(2*sec), func() { w.revive(x) })
	case faultLeave:
		w.leave(x, nil)
	case faultJoin:
		if s := w.nodes[n]; !s.alive {
			w.revive(s)
		}
	case faultRumour:
		w.gossip(x.id, 100*ms, func(o *simNode) {
			if o != x && o.view[x.id] != 0 {
				delete(o.view, x.id)
			}
		})
		w.after(2*sec, func() { w.meet(x.id) })
	case faultRolling:
		w.roll(0, n)
	}
}

func (w *world) split(n int) {
	in := map[int]bool{}
	for _, i := range w.rng.Perm(n)[:1+w.rng.IntN(n-1)] {
		in[i] = true
	}
	for i := range w.nodes {
		for j := range w.nodes {
			if in[i] != in[j] {
				w.cut[[2]int{i, j}] = true
			}
		}
	}
	w.detect()
	w.after(8*sec, w.heal)
}

// heal ends all cuts.
func (w *world) heal() {
	clear(w.cut)
	for i, o := range w.nodes {
		if o.alive {
			w.meet(i)
		}
	}
}

func (n *simNode) kill() { n.alive = false }

// revive starts a process that knows who is alive, and lets the others hear of it.
func (w *world) revive(x *simNode) {
	if x.alive {
		return
	}
	x.boot()
	for _, o := range w.nodes {
		if !o.alive || o == x || w.cut[[2]int{o.id, x.id}] || w.cut[[2]int{x.id, o.id}] {
			continue
		}
		x.view[o.id] = o.process // and what it knows of others, as members tell each other
		for i, process := range o.view {
			x.view[i] = cmp.Or(x.view[i], process)
		}
	}
	w.detect()
	x.push()
	w.meet(x.id)
}

// leave hands the keys over, tells the other nodes, and ends the process. It calls then at the end.
func (w *world) leave(x *simNode, then func()) {
	if !x.alive || x.paused || len(x.view) < 3 {
		return
	}
	x.e.Leave()
	x.settle()
	process := x.process
	var wait func(tries int)
	wait = func(tries int) {
		if x.process != process || !x.alive {
			return
		}
		if !x.e.Left() && tries > 0 {
			w.after(10*ms, func() { wait(tries - 1) })
			return
		}
		w.gossip(x.id, 400*ms, func(n *simNode) {
			if n.left[process] = true; n != x {
				delete(n.view, x.id)
			}
		})
		w.after(600*ms, func() {
			if x.process == process {
				x.kill()
				for _, n := range w.alive() { // a node that joined meanwhile is told of the leave by the others
					if n.view[x.id] != 0 && !n.paused && len(w.cut) == 0 {
						n.left[process] = true
						delete(n.view, x.id)
						n.push()
					}
				}
				if then != nil {
					then()
				}
			}
		})
	}
	wait(400)
}

// roll restarts one member after the other, each when the one before has settled.
func (w *world) roll(i, n int) {
	if i == n {
		return
	}
	w.leave(w.nodes[i], func() {
		w.after(300*ms, func() {
			w.revive(w.nodes[i])
			w.after(3*sec, func() { w.roll(i+1, n) })
		})
	})
}

// recover ends all faults. It lasts until the living nodes are one cluster, even if that takes grace.
func (w *world) recover() {
	w.loss = 0
	w.sleep(10 * sec)
	w.revive(w.nodes[0])
	w.heal()
	w.detect()
	w.sleep(int64(w.cfg.Grace) + 10*sec)
}
