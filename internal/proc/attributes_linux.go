package proc

import "syscall"

// attributes asks for a signal when the parent's thread ends. Go ends a thread only when a locked goroutine returns,
// and this package locks none.
func attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
