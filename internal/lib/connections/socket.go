package connections

import (
	"crypto/tls"
	"net"
)

// Socket returns the connection below TLS, or conn if it has no TLS.
func Socket(conn net.Conn) net.Conn {
	if secure, ok := conn.(*tls.Conn); ok {
		return secure.NetConn()
	}
	return conn
}
