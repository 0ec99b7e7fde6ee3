package proc

import (
	"fmt"
	"math/rand/v2"
	"net"
)

// Addresses finds n loopback addresses whose ports are free for TCP and UDP. The ports lie below those that systems
// give to outgoing connections, so a killed process finds its port free when it comes back.
func Addresses(n int) ([]string, error) {
	var out []string
	var failed error
	for tries := 0; len(out) < n && tries < 1000; tries++ {
		ln, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", 10000+rand.IntN(20000)))
		if err != nil {
			failed = err
			continue
		}
		defer ln.Close() //nolint:gocritic // it stays open until all ports are found, so no port is returned twice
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
