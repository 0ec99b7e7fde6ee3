package connections

import (
	"crypto/tls"
	"net"
	"syscall"
)

// Socket returns the connection below TLS, or conn if it has no TLS.
func Socket(conn net.Conn) net.Conn {
	if secure, ok := conn.(*tls.Conn); ok {
		return secure.NetConn()
	}
	return conn
}

// Control calls f with the file descriptor of a connection or listener, unless it has none or is closed.
func Control(socket any, f func(fd int)) {
	if conn, ok := socket.(syscall.Conn); ok {
		if raw, err := conn.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { f(int(fd)) })
		}
	}
}
