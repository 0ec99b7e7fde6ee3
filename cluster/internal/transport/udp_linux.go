//go:build !386

package transport

import (
	"encoding/binary"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"syscall"
	"unsafe"
)

// udpSocket reads and writes datagrams with raw system calls, which is safe because the socket never blocks. A regular
// system call wakes the Go runtime's sysmon thread, which accounted for a quarter of a forwarded request's time.
type udpSocket struct {
	*net.UDPConn
	raw syscall.RawConn
}

func newUDPSocket(conn *net.UDPConn) udpSocket {
	raw, _ := conn.SyscallConn() // fails only for a nil conn
	return udpSocket{conn, raw}
}

// udpCall holds the arguments and results of one system call. It is pooled so that I/O does not allocate.
type udpCall struct {
	data  []byte
	addr  syscall.RawSockaddrInet6 // or a RawSockaddrInet4, which is shorter
	size  uint32                   // of addr
	n     uintptr
	errno syscall.Errno

	receive func(fd uintptr) (done bool)
	send    func(fd uintptr)
}

var udpCalls = sync.Pool{New: func() any {
	c := new(udpCall)
	c.receive = func(fd uintptr) bool {
		c.size = syscall.SizeofSockaddrInet6
		c.n, _, c.errno = syscall.RawSyscall6(syscall.SYS_RECVFROM, fd, uintptr(unsafe.Pointer(&c.data[0])),
			uintptr(len(c.data)), 0, uintptr(unsafe.Pointer(&c.addr)), uintptr(unsafe.Pointer(&c.size)))
		return c.errno != syscall.EAGAIN
	}
	c.send = func(fd uintptr) {
		_, _, c.errno = syscall.RawSyscall6(syscall.SYS_SENDTO, fd, uintptr(unsafe.Pointer(unsafe.SliceData(c.data))),
			uintptr(len(c.data)), 0, uintptr(unsafe.Pointer(&c.addr)), uintptr(c.size))
	}
	return c
}}

func (c *udpCall) addr4() *syscall.RawSockaddrInet4 {
	return (*syscall.RawSockaddrInet4)(unsafe.Pointer(&c.addr))
}

func (c *udpCall) port() []byte { return (*[2]byte)(unsafe.Pointer(&c.addr.Port))[:] }

func (c *udpCall) free() {
	c.data = nil
	udpCalls.Put(c)
}

// ReadFromUDPAddrPort is like that of net.UDPConn. b must not be empty.
func (s udpSocket) ReadFromUDPAddrPort(b []byte) (n int, from netip.AddrPort, err error) {
	c := udpCalls.Get().(*udpCall)
	defer c.free()
	c.data = b
	if err := s.raw.Read(c.receive); err != nil {
		return 0, from, err
	}
	if c.errno != 0 {
		return 0, from, c.errno
	}
	ip := netip.AddrFrom16(c.addr.Addr)
	if c.addr.Family == syscall.AF_INET {
		ip = netip.AddrFrom4(c.addr4().Addr)
	} else if c.addr.Scope_id != 0 {
		ip = ip.WithZone(strconv.Itoa(int(c.addr.Scope_id)))
	}
	return int(c.n), netip.AddrPortFrom(ip, binary.BigEndian.Uint16(c.port())), nil
}

// WriteToUDPAddrPort is like that of net.UDPConn, and falls back to it for zones, full buffers and errors.
func (s udpSocket) WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error) {
	ip := to.Addr()
	if !ip.IsValid() || ip.Zone() != "" {
		return s.UDPConn.WriteToUDPAddrPort(b, to)
	}
	c := udpCalls.Get().(*udpCall)
	defer c.free()
	c.data = b
	c.size = syscall.SizeofSockaddrInet6 // Linux accepts an oversized address
	if ip.Is4() {
		*c.addr4() = syscall.RawSockaddrInet4{Family: syscall.AF_INET, Addr: ip.As4()}
	} else {
		c.addr = syscall.RawSockaddrInet6{Family: syscall.AF_INET6, Addr: ip.As16()}
	}
	binary.BigEndian.PutUint16(c.port(), to.Port())
	err := s.raw.Control(c.send)
	if err == nil && c.errno == 0 {
		return len(b), nil
	}
	return s.UDPConn.WriteToUDPAddrPort(b, to)
}
