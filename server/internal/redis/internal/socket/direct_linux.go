//go:build !386

package socket

import (
	"net"
	"syscall"
	"unsafe"
)

// direct makes system calls on a socket that never blocks. The calls are raw: the scheduler is not notified,
// so it does not wake its monitor thread for each request.
type direct struct {
	raw     syscall.RawConn // nil: the connection is no TCP socket
	send    func(fd uintptr)
	out     []byte // the argument of send
	written int    // the result of send
}

func (d *direct) init(nc net.Conn) {
	if tcp, ok := nc.(*net.TCPConn); ok {
		d.raw, _ = tcp.SyscallConn() // nil after an error
	}
	d.send = func(fd uintptr) { d.written, _ = transfer(syscall.SYS_SENDTO, fd, d.out, syscall.MSG_NOSIGNAL) }
}

// tryWrite returns how many bytes the kernel took at once. An error shows when the backlog is sent.
func (d *direct) tryWrite(b []byte) int {
	if d.raw == nil {
		return 0
	}
	d.out = b
	d.written = 0
	_ = d.raw.Control(d.send)
	d.out = nil
	return d.written
}

func transfer(call, fd uintptr, b []byte, flags uintptr) (int, syscall.Errno) {
	n, _, errno := syscall.RawSyscall6(call, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)),
		flags, 0, 0)
	if errno != 0 {
		return 0, errno
	}
	return int(n), 0
}

// Pump reads into buffer and calls received, again and again. It returns nil when received says false,
// or when the caller should go on with Read.
//
// Read asks the kernel before it waits, and that call nearly always finds nothing. Pump saves the call: a read that
// does not fill the buffer has emptied the socket. But Pump misses an end of input that came together with data.
// So the caller must set a read deadline, and call Read after it.
func (c *Conn) Pump(buffer func() []byte, received func(n int) bool) error {
	if c.direct.raw == nil {
		return nil
	}
	return c.direct.raw.Read(func(fd uintptr) (done bool) {
		b := buffer()
		n, errno := transfer(syscall.SYS_RECVFROM, fd, b, 0)
		if n == 0 {
			return errno != syscall.EAGAIN
		}
		goesOn := received(n)
		mayHaveMore := n == len(b)
		return !goesOn || mayHaveMore
	})
}
