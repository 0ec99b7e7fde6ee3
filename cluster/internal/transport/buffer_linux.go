package transport

import (
	"net"
	"syscall"
)

// receiveBufferOf returns the size of the socket's receive buffer in bytes, or 0 if it is unknown.
func receiveBufferOf(conn *net.UDPConn) (size int) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return 0
	}
	_ = raw.Control(func(fd uintptr) {
		if n, err := syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF); err == nil {
			size = n / 2 // Linux reports twice the requested size, to cover its bookkeeping.
		}
	})
	return size
}
