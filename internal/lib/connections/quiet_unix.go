//go:build unix

package connections

import (
	"errors"
	"net"
	"syscall"
)

// Quiet reports whether an idle connection is certainly open and has nothing to read. It never blocks. If it returns
// false, it may have consumed a byte.
func Quiet(conn net.Conn) (quiet bool) {
	socket, ok := Socket(conn).(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) { // fails only if the connection is closed
		_, err := syscall.Read(int(fd), make([]byte, 1))
		quiet = errors.Is(err, syscall.EAGAIN)
	})
	return quiet
}
