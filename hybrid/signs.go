package hybrid

// Signs is what an engine notices beside decisions, cheap enough to be read each second. Counters only grow.
type Signs struct {
	Pauses                                uint64
	HandOffsIn, HandOffsOut, HandOffsLost uint64
	Silent                                []string // members that have not answered for three ticks, in no order

	Coordinator string   // "": none is known
	Table       uint64   // version of the member table; 0: none
	Members     []string // of that table
	Leased      bool
	LeaseLapses uint64
}

// Signs reads them.
func (e *Engine) Signs() Signs {
	s := Signs{Pauses: e.stats.pauses.Load(), HandOffsIn: e.stats.handOffsIn.Load(), HandOffsOut: e.stats.handOffsOut.Load(), HandOffsLost: e.stats.handOffsLost.Load()}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.alone() {
		return s
	}
	now := e.now()
	s.Coordinator, s.Table, s.Members = e.status.Coordinator, idOf(e.status.Table).version, e.memberNames()
	s.Leased, s.LeaseLapses = e.leased(now), e.membership.lapses.Load()
	for _, p := range e.peers {
		if p.present && e.silent(p, now) {
			s.Silent = append(s.Silent, p.name)
		}
	}
	return s
}
