package main

import (
	"math"
	"slices"
)

// This file restates the sections "Modes" and "Allowance pools" of docs/reference/guarantees.md. It does not
// call the engine, because a mistake there would then move the bound too.

// pool returns P.
func (u *user) pool() float64 {
	b := u.burst()
	if slow := b/u.shares[0].rate > longestRefill.Seconds(); slow && b > 500 {
		return max(250, math.Floor(b/20))
	}
	return math.Floor(b / 2)
}

// allowance returns a, the most that one node may spend without asking the owner.
func (u *user) allowance(nodes int) float64 {
	part := math.Floor(u.pool() / float64(nodes-1))
	switch {
	case u.hybrid:
		return max(part, u.localCost)
	case u.hasAllowance, u.slowQuota:
		return part
	}
	return 0
}

// excess returns what mode hybrid or a slow quota may add to the user's bound: a for each failed node, and
// (K-1)·c - P, which is positive only in mode hybrid.
func (u *user) excess(events []event, nodes int) (tokens float64) {
	if !u.hybrid && !u.slowQuota {
		return 0
	}
	members, guest := nodes, nodes
	for _, e := range events {
		if !u.meets(e.from, e.to) {
			continue
		}
		tokens += float64(e.unresponsive(nodes)) * u.allowance(nodes)
		if slices.Contains(e.nodes, guest) {
			members = nodes + 1
		}
	}
	return tokens + max(0, float64(members-1)*u.localCost-u.pool())
}
