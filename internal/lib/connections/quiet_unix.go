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
	Control(Socket(conn), func(fd int) {
		_, err := syscall.Read(fd, make([]byte, 1))
		quiet = errors.Is(err, syscall.EAGAIN)
	})
	return quiet
}
