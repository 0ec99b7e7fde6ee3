//go:build unix

package connections

import "syscall"

// fileLimit returns the soft limit. The Go runtime has raised it as far as the hard limit allows.
func fileLimit() int {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
		return unlimited
	}
	return int(min(l.Cur, unlimited))
}
