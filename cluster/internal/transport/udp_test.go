package transport

import (
	"errors"
	"net"
	"net/netip"
	"testing"
)

// Our socket and one from package net exchange datagrams, in every address family.
func TestUDPSocketAgreesWithPackageNet(t *testing.T) {
	for _, c := range []struct{ network, bind, peer string }{
		{"udp4", "127.0.0.1", "127.0.0.1"},
		{"udp4", "0.0.0.0", "127.0.0.1"},
		{"udp6", "::1", "::1"},
		{"udp", "::", "::1"},
		{"udp", "::", "127.0.0.1"},
	} {
		t.Run(c.bind+" and "+c.peer, func(t *testing.T) {
			open := func(network, ip string) (*net.UDPConn, netip.AddrPort) {
				conn, err := net.ListenUDP(network, &net.UDPAddr{IP: net.ParseIP(ip)})
				if err != nil {
					t.Skip(err) // the machine has no IPv6
				}
				t.Cleanup(func() { conn.Close() })
				return conn, netip.AddrPortFrom(netip.MustParseAddr(c.peer), uint16(conn.LocalAddr().(*net.UDPAddr).Port))
			}
			conn, ourAddr := open(c.network, c.bind)
			peer, peerAddr := open("udp", c.peer)
			ours, buf := newUDPSocket(conn), make([]byte, 16)
			pass := func(write func([]byte, netip.AddrPort) (int, error), from, to netip.AddrPort,
				read func([]byte) (int, netip.AddrPort, error)) (sender netip.AddrPort) {
				if n, err := write([]byte("hello"), to); n != 5 || err != nil {
					t.Fatalf("to %v: %d, %v", to, n, err)
				}
				n, sender, err := read(buf)
				if string(buf[:n]) != "hello" || netip.AddrPortFrom(sender.Addr().Unmap(), sender.Port()) != from {
					t.Fatalf("read %q from %v, %v, want hello from %v", buf[:n], sender, err, from)
				}
				return sender
			}
			sender := pass(peer.WriteToUDPAddrPort, peerAddr, ourAddr, ours.ReadFromUDPAddrPort)
			pass(ours.WriteToUDPAddrPort, ourAddr, sender, peer.ReadFromUDPAddrPort)
			pass(ours.WriteToUDPAddrPort, ourAddr, peerAddr, peer.ReadFromUDPAddrPort)

			var failed *net.OpError // memberlist looks for this type
			if _, err := ours.WriteToUDPAddrPort(make([]byte, 1<<16), peerAddr); !errors.As(err, &failed) {
				t.Errorf("a datagram that is too long: %v", err)
			}
			go ours.Close()
			if _, _, err := ours.ReadFromUDPAddrPort(buf); !errors.Is(err, net.ErrClosed) {
				t.Errorf("a read that Close ends: got %v, want net.ErrClosed", err)
			}
		})
	}
}
