package client

import (
	"crypto/tls"
	"os"
	"sync"

	"github.com/jatah-io/jatah/internal/lib/smallfile"
)

// stdinPath is read through os.Stdin, because opening it fails if the input is a socket or another user's pipe.
const stdinPath = "/dev/stdin"

// A stream is a file that can be read only once, such as a pipe. A second read would find it empty, or wait for ever
// for a writer.
type stream struct {
	file os.FileInfo
	read func() ([]byte, error) // repeats its first result
}

// streams holds the last stream that was read under each path. It belongs to the process and not to a Client, because a
// program may make several clients from one Config.
var streams = struct {
	sync.Mutex
	byPath map[string]stream
}{byPath: map[string]stream{}}

// readCredentialFile returns the current content of a regular file, or what a stream gave when it was first read.
func readCredentialFile(path string) ([]byte, error) {
	if path == stdinPath {
		return readStdin()
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode().IsRegular() {
		return smallfile.Read(path)
	}
	streams.Lock()
	s, known := streams.byPath[path]
	if !known || !os.SameFile(s.file, info) { // a path such as /dev/fd/3 can be used again for another pipe
		s = stream{file: info, read: sync.OnceValues(func() ([]byte, error) { return smallfile.Read(path) })}
		streams.byPath[path] = s
	}
	streams.Unlock()
	return s.read()
}

var readStdin = sync.OnceValues(func() ([]byte, error) { return smallfile.ReadOpen(os.Stdin) })

// readKeyPair is like [tls.LoadX509KeyPair], but either file may be a stream.
func readKeyPair(certFile, keyFile string) (*tls.Certificate, error) {
	cert, err := readCredentialFile(certFile)
	if err != nil {
		return nil, err
	}
	key, err := readCredentialFile(keyFile)
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	return &pair, err
}
