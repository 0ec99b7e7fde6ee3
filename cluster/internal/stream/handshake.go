package stream

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"
)

// FirstByte tells a stream from the other connections to a cluster port.
const FirstByte = 0xb9

const (
	// hailTimeout is short, because a load balancer may have chosen a host that is gone.
	hailTimeout = 2 * time.Second
	// handshakeTimeout covers the other steps, in which a server may make many callers take turns.
	handshakeTimeout = 5 * time.Second
)

// Errors of a handshake; match them with errors.Is.
var (
	// ErrSecret means that one end does not accept the secret that the other uses, or that their cluster names differ.
	ErrSecret = errors.New("the secret or the cluster name differs")
	// ErrFull means that a server at either end has reached Config.MaxConnections.
	ErrFull = errors.New("the server has too many streams; run fewer instances, or raise its limit of open files")

	errNoRoute  = errors.New("the server cannot reach another server on behalf of this node")
	errNotJatah = errors.New("no server responds there; the address must lead to a cluster port, over plain TCP")
)

// verdicts are what a server can say in step 4. It sends the index.
var verdicts = []error{nil, ErrSecret, ErrFull, errNoRoute}

var helloMagic = [6]byte{FirstByte, 'j', 'a', 't', 'a', 'h'}

// Hello is what a server sends in step 2.
type Hello struct {
	Magic     [len(helloMagic)]byte
	Process   uint64
	Challenge [16]byte
}

// choice is what a caller sends in step 3.
type choice struct {
	Process uint64
	Proof   [sha256.Size]byte
}

func choose(key []byte, h Hello, process uint64) choice {
	mac := hmac.New(sha256.New, key)
	mac.Write(binary.BigEndian.AppendUint64(h.Challenge[:], process))
	return choice{process, [sha256.Size]byte(mac.Sum(nil))}
}

// Hail finds out which server a new connection has reached.
func Hail(conn net.Conn) (h Hello, err error) {
	_ = conn.SetDeadline(time.Now().Add(hailTimeout))
	_, _ = conn.Write([]byte{FirstByte}) // if it fails, so does the read
	if err := binary.Read(conn, binary.BigEndian, &h); err != nil {
		return h, fmt.Errorf("%w (%w)", errNotJatah, err)
	}
	if h.Magic != helloMagic {
		return h, errNotJatah
	}
	return h, nil
}

// Connect continues after Hail, and returns a stream to the server with the given process ID. After an error, the
// caller must close conn.
func (e *Endpoint) Connect(conn net.Conn, h Hello, process uint64) (*Stream, error) {
	if err := e.request(conn, h, process); err != nil {
		return nil, err
	}
	secure := tls.Client(&outbox{Conn: conn}, e.keys.Load().client.tls())
	if err := secure.Handshake(); err != nil {
		return nil, err
	}
	if !e.connections.take(1) {
		return nil, ErrFull
	}
	s := e.newStream(secure)
	context.AfterFunc(s.ctx, func() { e.connections.give(1) })
	return s, nil
}

// request sends the caller's choice, and returns the verdict.
func (e *Endpoint) request(conn net.Conn, h Hello, process uint64) error {
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout))
	_ = binary.Write(conn, binary.BigEndian, choose(e.keys.Load().proofs[0], h, process))
	var verdict uint8
	if err := binary.Read(conn, binary.BigEndian, &verdict); err != nil {
		return err
	}
	if int(verdict) >= len(verdicts) {
		return errNotJatah
	}
	return verdicts[verdict]
}

// Guarded is an accepted connection that is subject to the bounds on outsiders.
type Guarded interface {
	// BeginHandshake makes the connection take turns with other TLS handshakes, so that they leave CPU time for leases.
	BeginHandshake()
	// Exempt lifts the bounds, which assume a short connection and would evict this one.
	Exempt()
}

// Serve handles an accepted connection whose FirstByte has been read, and which may be [Guarded]. If the caller wants
// this server, Serve passes the stream to handle. It returns when handle does, when a splice ends, or with the error
// of the handshake. The caller must then close conn.
func (e *Endpoint) Serve(conn net.Conn, handle func(*Stream)) error {
	wanted, err := e.challenge(conn)
	if err != nil {
		return err
	}
	if !e.connections.take(1) {
		return sendVerdict(conn, ErrFull)
	}
	defer e.connections.give(1)
	if wanted != e.cfg.Process {
		return e.splice(conn, wanted)
	}
	_ = sendVerdict(conn, nil)
	if g, ok := conn.(Guarded); ok {
		g.BeginHandshake()
	}
	secure := tls.Server(&outbox{Conn: conn}, e.keys.Load().server.tls())
	if err := secure.Handshake(); err != nil {
		return err
	}
	s := e.newStream(secure)
	defer s.Close()
	handle(s)
	return nil
}

// challenge returns the process that the caller wants, once it has proved a secret.
func (e *Endpoint) challenge(conn net.Conn) (wanted uint64, err error) {
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout))
	h := Hello{Magic: helloMagic, Process: e.cfg.Process}
	_, _ = rand.Read(h.Challenge[:]) // never fails, see crypto/rand
	_ = binary.Write(conn, binary.BigEndian, h)
	var got choice
	if err := binary.Read(conn, binary.BigEndian, &got); err != nil {
		return 0, err
	}
	for _, key := range e.keys.Load().proofs {
		if want := choose(key, h, got.Process); hmac.Equal(got.Proof[:], want.Proof[:]) {
			return got.Process, nil
		}
	}
	return 0, sendVerdict(conn, ErrSecret)
}

// sendVerdict sends one of verdicts, and returns it.
func sendVerdict(conn net.Conn, verdict error) error {
	_, _ = conn.Write([]byte{byte(slices.Index(verdicts, verdict))})
	return verdict
}

// splice connects a caller to another server, and copies their bytes until one of them hangs up. It needs no timeout,
// because both close a stream that is silent or fails its handshake.
func (e *Endpoint) splice(conn net.Conn, wanted uint64) error {
	if !e.connections.take(1) {
		return sendVerdict(conn, ErrFull)
	}
	defer e.connections.give(1)
	next, err := e.cfg.DialMember(wanted)
	if err != nil {
		return sendVerdict(conn, errNoRoute)
	}
	defer func() { _ = next.Close() }()
	if h, err := Hail(next); err != nil || h.Process != wanted || e.request(next, h, wanted) != nil {
		return sendVerdict(conn, errNoRoute)
	}
	_ = sendVerdict(conn, nil)
	keepOpen(conn)
	keepOpen(next)
	const buffer = 8 << 10
	e.cfg.Spawn(func() {
		_, _ = io.CopyBuffer(next, conn, make([]byte, buffer))
		_ = next.Close()
	})
	_, _ = io.CopyBuffer(conn, next, make([]byte, buffer))
	return nil
}

// keepOpen lifts the deadline and the bounds of a connection whose handshake has ended.
func keepOpen(conn net.Conn) {
	if g, ok := conn.(Guarded); ok {
		g.Exempt()
	}
	_ = conn.SetDeadline(time.Time{})
}
