package proc

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// handedOut has the ports that Addresses has returned. They are free until their server starts, and while it restarts.
var handedOut sync.Map

// Addresses finds n loopback addresses whose ports are free for TCP and UDP. The ports lie below those that systems
// give to outgoing connections, so a killed process finds its port free when it comes back. No port is returned
// twice.
func Addresses(n int) ([]string, error) {
	var out []string
	var failed error
	for tries := 0; len(out) < n && tries < 1000; tries++ {
		port := 10000 + rand.IntN(20000)
		if _, taken := handedOut.LoadOrStore(port, true); taken {
			continue
		}
		ln, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err != nil {
			failed = err
			continue
		}
		ln.Close()
		packets, err := net.ListenPacket("udp", ln.Addr().String())
		if err != nil {
			failed = err
			continue
		}
		packets.Close()
		out = append(out, ln.Addr().String())
	}
	if len(out) < n {
		return nil, fmt.Errorf("proc: no free ports on 127.0.0.1: %w", failed)
	}
	return out, nil
}
