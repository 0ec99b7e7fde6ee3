package transport

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

// A probe asks which process listens at an address. The caller opens a stream and writes probeByte. The listener
// answers with probeReply and its process in eight bytes. memberlist never sees the stream.
//
// Probes are not sealed. An attacker who can forge the answer can also forge a refusal, which proves as much.
const (
	probeByte  = 0xb8
	probeReply = "\xb8jatah"
	// firstByteWait is how long a stream that was accepted may stay silent.
	firstByteWait = 5 * time.Second
)

// Outcome is the result of a probe.
type Outcome uint8

// The outcomes.
const (
	Untried  Outcome = iota
	Silent           // no answer in time, or no route
	Refused          // the host says that nobody listens
	Garbled          // something listens that does not know probes, such as another version
	Answered         // a process has named itself
)

// Probe asks which process listens at an address. It returns the outcome, and the process if one answers.
func (t *Transport) Probe(a netip.AddrPort, timeout time.Duration) (Outcome, uint64) {
	deadline := time.Now().Add(timeout)
	conn, err := t.DialTimeout(a.String(), timeout)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return Refused, 0
	} else if err != nil {
		return Silent, 0
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(deadline)
	_, _ = conn.Write([]byte{probeByte}) // if it fails, so does the read
	b := make([]byte, len(probeReply)+8)
	_, err = io.ReadFull(conn, b)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return Silent, 0
	}
	if proc, ok := bytes.CutPrefix(b, []byte(probeReply)); ok && err == nil {
		return Answered, binary.BigEndian.Uint64(proc)
	}
	return Garbled, 0
}

// StreamCh gives memberlist all streams except probes.
func (t *Transport) StreamCh() <-chan net.Conn { return t.streams }

// Serve begins to accept streams, until Shutdown. It answers probes with the process proc. Call it once.
func (t *Transport) Serve(proc uint64) {
	t.routers.Go(func() { t.acceptStreams(proc) })
}

func (t *Transport) acceptStreams(proc uint64) {
	reply := binary.BigEndian.AppendUint64([]byte(probeReply), proc)
	for {
		select {
		case conn := <-t.Transport.StreamCh():
			t.routers.Go(func() { t.routeStream(conn, reply) })
		case <-t.ctx.Done():
			return
		}
	}
}

// routeStream answers a probe, and passes any other stream to memberlist.
func (t *Transport) routeStream(conn net.Conn, reply []byte) {
	stop := context.AfterFunc(t.ctx, func() { _ = conn.Close() })
	defer stop()
	_ = conn.SetDeadline(time.Now().Add(firstByteWait))
	first := make([]byte, 1)
	_, err := io.ReadFull(conn, first)
	switch {
	case err != nil:
	case first[0] == probeByte:
		_, _ = conn.Write(reply)
	default:
		select {
		case t.streams <- peekedConn{conn, io.MultiReader(bytes.NewReader(first), conn)}:
			return
		case <-t.ctx.Done():
		}
	}
	_ = conn.Close()
}

// peekedConn is a stream whose first byte was read and put back.
type peekedConn struct {
	net.Conn
	whole io.Reader
}

func (c peekedConn) Read(b []byte) (int, error) { return c.whole.Read(b) }
