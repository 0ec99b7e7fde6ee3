//go:build !linux

package transport

import "net"

// receiveBufferOf returns 0, because the size is unknown on this system.
func receiveBufferOf(*net.UDPConn) int { return 0 }
