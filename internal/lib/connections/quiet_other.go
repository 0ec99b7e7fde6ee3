//go:build !unix

package connections

import "net"

// Quiet returns false, because this system cannot look at a socket without waiting.
func Quiet(net.Conn) bool { return false }
