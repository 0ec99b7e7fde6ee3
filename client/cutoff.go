package client

import "time"

// leaveInterval is the least time between two moves away from nodes without a lease. In a total outage no node has
// one, and a client that kept moving would collect the share of each.
const leaveInterval = time.Minute

// leavesCutOff reports whether a response that says "no lease" should make the client try the next address.
func (c *Client) leavesCutOff(at int) bool {
	last := c.leftAt.Load()
	due := last == nil || time.Since(*last) >= leaveInterval
	return due && int(c.at.Load()) == at && c.leftAt.CompareAndSwap(last, new(time.Now()))
}
