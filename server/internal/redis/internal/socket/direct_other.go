//go:build !linux || 386

package socket

import "net"

// direct has no system calls of its own here, so all output goes through the backlog.
type direct struct{}

func (direct) init(net.Conn)       {}
func (direct) tryWrite([]byte) int { return 0 }

// Pump returns at once on this system. The caller goes on with Read.
func (c *Conn) Pump(buffer func() []byte, received func(n int) bool) error { return nil }
