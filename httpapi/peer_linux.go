package httpapi

import (
	"encoding/binary"
	"net"
	"net/http"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// fromAnotherUser reports whether a local request comes from a user other than root and the user of this process.
// A proxy that adds no header sends the same bytes as curl. But proxies usually run under a user of their own.
// The result is false if the kernel does not tell.
func fromAnotherUser(r *http.Request) bool {
	local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	peer, err := netip.ParseAddrPort(r.RemoteAddr)
	if !ok || err != nil {
		return false
	}
	socket, ok := findSocket(peer, local.AddrPort())
	if !ok {
		// If the kernel shows the listener but neither end, the peer has reset the connection, perhaps to hide.
		own, ok := findSocket(local.AddrPort(), peer)
		return ok && own.State == unix.BPF_TCP_LISTEN
	}
	// A socket that its process has closed has no inode, and may seem to belong to root.
	closed := socket.Inode == 0
	trustedUser := socket.UID == 0 || socket.UID == uint32(os.Geteuid())
	return closed || !trustedUser
}

// socketID is struct inet_diag_sockid of sock_diag(7). Ports and addresses are in network byte order.
type socketID struct {
	FromPort, ToPort [2]byte
	From, To         [16]byte
	_                uint32
	Cookie           [2]uint32
}

// socketQuery is a netlink message with struct inet_diag_req_v2.
type socketQuery struct {
	Header           unix.NlMsghdr
	Family, Protocol uint8
	_                [6]byte
	ID               socketID
}

// socketInfo is a netlink message with struct inet_diag_msg.
type socketInfo struct {
	Header         unix.NlMsghdr
	_, State, _, _ uint8
	_              socketID
	_              [3]uint32
	UID, Inode     uint32
}

// findSocket asks the kernel about one TCP socket. Reading /proc/net/tcp would walk all sockets for each call.
func findSocket(from, to netip.AddrPort) (info socketInfo, ok bool) {
	const anyCookie = ^uint32(0)
	q := socketQuery{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP}
	q.Header = unix.NlMsghdr{Len: uint32(binary.Size(q)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	if from.Addr().Unmap().Is4() {
		q.Family = unix.AF_INET
	}
	binary.BigEndian.PutUint16(q.ID.FromPort[:], from.Port())
	binary.BigEndian.PutUint16(q.ID.ToPort[:], to.Port())
	copy(q.ID.From[:], from.Addr().Unmap().AsSlice())
	copy(q.ID.To[:], to.Addr().Unmap().AsSlice())
	q.ID.Cookie = [2]uint32{anyCookie, anyCookie}

	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return info, false
	}
	kernel := os.NewFile(uintptr(fd), "sock_diag")
	defer kernel.Close()
	if err := binary.Write(kernel, binary.NativeEndian, &q); err != nil {
		return info, false
	}
	answer := make([]byte, binary.Size(info))
	n, _, err := unix.Recvfrom(fd, answer, unix.MSG_DONTWAIT) // the kernel has answered during the write
	if err != nil {
		return info, false
	}
	_, err = binary.Decode(answer[:n], binary.NativeEndian, &info)
	return info, err == nil && info.Header.Type == unix.SOCK_DIAG_BY_FAMILY
}
