// Package errno classifies errors of the operating system. On Windows, constants such as syscall.ECONNREFUSED compile,
// but no system call returns them.
package errno

import (
	"errors"
	"runtime"
	"slices"
	"syscall"
	"time"
)

// RefusalTimeout is how long a dial must wait to tell a closed port from an unreachable host. Windows repeats a refused
// attempt, and reports the refusal only after a little over two seconds.
const RefusalTimeout = 3 * time.Second

// No other system has numbers as high as those of Winsock, so they match everywhere, and any system can test them.
const (
	wsaEMFILE       syscall.Errno = 10024
	wsaENOBUFS      syscall.Errno = 10055 // no sockets or local ports are left
	wsaECONNREFUSED syscall.Errno = 10061
)

// These numbers mean something else outside Windows.
const (
	errorTooManyOpenFiles  syscall.Errno = 4
	errorNotEnoughMemory   syscall.Errno = 8
	errorOutOfMemory       syscall.Errno = 14
	errorConnectionRefused syscall.Errno = 1225
	errorNoSystemResources syscall.Errno = 1450
)

// Refused reports whether a connection was refused.
func Refused(err error) bool {
	return is(err, syscall.ECONNREFUSED, wsaECONNREFUSED) || isOnWindows(err, errorConnectionRefused)
}

// OutOfDescriptors reports whether the process or the system could not open another file or socket.
func OutOfDescriptors(err error) bool {
	return is(err, syscall.EMFILE, syscall.ENFILE, wsaEMFILE, wsaENOBUFS) || isOnWindows(err, errorTooManyOpenFiles)
}

// OutOfMemory reports whether a system call lacked memory.
func OutOfMemory(err error) bool {
	return is(err, syscall.ENOMEM) || isOnWindows(err, errorNotEnoughMemory, errorOutOfMemory, errorNoSystemResources)
}

func is(err error, numbers ...syscall.Errno) bool {
	return slices.ContainsFunc(numbers, func(n syscall.Errno) bool { return errors.Is(err, n) })
}

func isOnWindows(err error, numbers ...syscall.Errno) bool {
	return runtime.GOOS == "windows" && is(err, numbers...)
}
