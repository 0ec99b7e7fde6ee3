package proc

import "syscall"

// attributes makes a child die with this program. Linux sends the signal when the thread that started the child ends.
// Go ends a thread only when a goroutine that is locked to it returns, which does not happen here.
func attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
