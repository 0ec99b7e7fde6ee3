package transport

import (
	"net"
	"syscall"

	"github.com/jatah-io/jatah/internal/lib/connections"
)

// receiveBufferOf returns the size of the socket's receive buffer in bytes, or 0 if it is unknown.
func receiveBufferOf(conn *net.UDPConn) (size int) {
	connections.Control(conn, func(fd int) {
		if n, err := syscall.GetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_RCVBUF); err == nil {
			size = n / 2 // Linux reports twice the requested size, to cover its bookkeeping.
		}
	})
	return size
}
