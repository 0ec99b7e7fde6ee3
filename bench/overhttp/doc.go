// Package overhttp measures the cost of a decision beyond HTTP itself. wrk calls three peers in turn: one node, one
// gubernator process, and a bare net/http handler that sends a copy of the node's answer.
//
// wrk shares the processors with the peers. That slows all peers down and makes their ratios look smaller.
package overhttp
