//go:build !linux || 386

package transport

import "net"

// udpSocket reads and writes datagrams. Linux has a faster implementation.
type udpSocket struct{ *net.UDPConn }

func newUDPSocket(conn *net.UDPConn) udpSocket { return udpSocket{conn} }
