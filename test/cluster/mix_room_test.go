package clustertest

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
)

// This file judges calls whose keys find no room. The twin does not predict which key that is. It learns that from the
// limiter, checks that the room may really be taken, and then follows the key to where the policy puts it.

// keepRoom notes that a key needs room until it has refilled, with so many more tokens.
// If the key has a backup, a refund or a reset does not free the room sooner.
func (m *mix) keepRoom(p part, call span, more float64) {
	if !p.hasBackup {
		p.roomUntil, more = 0, 0
	}
	var needed float64
	if more > 0 && p.rate > 0 {
		needed = p.timeFor(p.mostUsed(call.end)+more, call.end)
	}
	if used := p.mostUsed(call.end); used > tolerance {
		needed = max(needed, p.latest().timeFor(used, call.end))
	}
	if m.hasCredit(p.limit) && p.rate >= 1 { // a slower limit grants no credit
		needed += creditLife.Seconds()
	}
	if needed > 0 {
		p.roomUntil = max(p.roomUntil, call.end+time.Duration(math.Ceil(needed*1e9)))
	}
}

// mayLackRoom says that the key of p may be new at a node whose room is taken. parts are all parts of the call.
func (m *mix) mayLackRoom(p part, parts []part, call span) bool {
	if p.limit.DryRun { // the twin does not know what a dry run has counted
		return true
	}
	keys := map[keyID]bool{}
	for _, twin := range m.twins {
		inCall := slices.ContainsFunc(parts, func(p part) bool { return p.keyTwin == twin })
		needsRoom := inCall || twin.roomUntil > call.begin
		if needsRoom && twin.home == p.home && !m.limitNamed(twin.id.limit).DryRun {
			keys[twin.id] = true
		}
	}
	isNew := !m.inUse(p, call.end) || m.hasCredit(p.limit) // the owner hears of credit later
	return isNew && m.maxKeys > 0 && len(keys) > m.maxKeys
}

// judgeError accepts only ErrOverflow, and only if the node of an enforced key has no room.
func (m *mix) judgeError(parts []part, call span, err error) {
	if !errors.Is(err, jatah.ErrOverflow) || m.overflow != "" {
		m.fail("unexpected error: %v", err)
	}
	if !slices.ContainsFunc(enforced(parts), func(p part) bool { return m.mayLackRoom(p, parts, call) }) {
		m.fail("overflow although there is room")
	}
}

// overflows returns how many requests of a node have passed unchecked.
func (m *mix) overflows(at int) uint64 {
	return m.nodes[at].Inspect().Stats().Memory.Overflowed[hybrid.OverflowAllow]
}

// counted makes a call, and returns its parts as the limiter has counted them.
func (m *mix) counted(parts []part, f func(context.Context)) ([]part, span) {
	before := m.overflows(parts[0].at)
	call := m.timed(f)
	if m.overflows(parts[0].at) == before {
		return parts, call
	}
	counted := slices.Clone(parts)
	for i, p := range parts {
		if p.cost == 0 { // a look needs no room
			continue
		}
		if !isOneKey(parts) {
			m.keepRoom(p, call, p.cost) // the key may have had room in a refused take-all
			if isStored := m.peek(p).ResetAfter > 0; isStored || !m.mayLackRoom(p, parts, call) {
				continue
			}
		}
		counted[i] = m.withoutRoom(p, parts, call)
	}
	if slices.Equal(counted, parts) {
		m.fail("overflow although there is room for %v", parts)
	}
	return counted, call
}

// withoutRoom returns the part that stands in for a key without room.
func (m *mix) withoutRoom(p part, parts []part, call span) part {
	if !m.mayLackRoom(p, parts, call) {
		m.fail("overflow although there is room for %v", p)
	}
	if p.nth == 0 {
		m.note("%v has no room", p)
	}
	p.keyTwin = &keyTwin{id: p.id} // nobody reads this twin again
	p.unchecked = true
	return p
}
