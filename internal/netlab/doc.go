// Package netlab builds networks of Linux namespaces, so that tests can break the paths between real processes. Each
// node has a namespace. One more namespace, the hub, holds the bridge. Tests talk to the nodes from the hub, which no
// fault touches. A lab has no connection to the machine's network.
//
//	node i: 10.77.i.1 and 10.77.i.2 on eth0   hub: 10.77.255.254 on br0
//
// The package needs Linux, root, ip and iptables. Without them, [New] fails with [ErrUnavailable].
//
// # Guarantees
//
// If a process ends without [Lab.Close], the next New with the same mark removes its lab and the processes in it. New
// never touches a lab that is in use.
package netlab

import "errors"

// ErrUnavailable is wrapped by what New returns where this machine or user cannot make a lab; the text says what to do.
var ErrUnavailable = errors.New("netlab: no network namespaces here")

// Drop is that a part of the packets from one node to another is dropped. It goes one way. Nodes count from 1.
type Drop struct {
	From, To int
	Loss     float64 // above 0; 1: all of them
}

// Between drops on all links between two groups that have no node in common, in both directions.
func Between(a, b []int, loss float64) (all []Drop) {
	for _, i := range a {
		for _, j := range b {
			all = append(all, Drop{i, j, loss}, Drop{j, i, loss})
		}
	}
	return all
}

// Hub is the number of the hub for [Lab.In].
const Hub = 0
