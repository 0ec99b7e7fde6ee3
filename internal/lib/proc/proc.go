package proc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/jatah-io/jatah/internal/lib/chans"
)

const (
	readyTimeout = 30 * time.Second // how long a server may take to answer
	stopTimeout  = 15 * time.Second // how long it may take to end; a node hands off first, which takes up to 10 s
)

// Spec describes a process to start. Program and Dir are required.
type Spec struct {
	Name    string // for messages; "": the base of Program
	Program string
	Args    []string
	Env     []string // the whole environment, each "NAME=value"; nil: that of this process
	Dir     string   // the directory for a new log file
	Log     string   // a log file to append to; "": a new one in Dir
	// Ready is polled until it returns nil. If Ready is nil, the process is ready at once.
	Ready func(context.Context) error
}

// Process is a running server. Use Start. PID may be called from any goroutine, Stop from one.
type Process struct {
	name, log string
	cmd       *exec.Cmd
	ended     chan struct{} // closed when the process is gone; err is set then
	err       error
}

// Start starts a process and waits until it is ready, up to 30 s. When it fails, nothing runs.
func Start(ctx context.Context, s Spec) (*Process, error) {
	p := &Process{name: cmp.Or(s.Name, filepath.Base(s.Program)), ended: make(chan struct{})}
	f, err := s.open()
	if err != nil {
		return nil, fmt.Errorf("proc: log of %s: %w", p.name, err)
	}
	defer f.Close()
	p.log = f.Name()
	p.cmd = exec.Command(s.Program, s.Args...) // not CommandContext: that kills, and a node should hand off
	p.cmd.Stdout, p.cmd.Stderr = f, f
	p.cmd.Env = s.Env
	p.cmd.SysProcAttr = attributes()
	if err := p.cmd.Start(); err != nil {
		return nil, fmt.Errorf("proc: %s: %w", p.name, err)
	}
	go func() {
		p.err = p.cmd.Wait()
		close(p.ended)
	}()
	if s.Ready == nil {
		return p, nil
	}
	if err := p.WaitReady(ctx, s.Ready); err != nil {
		return nil, errors.Join(err, p.end())
	}
	return p, nil
}

func (s Spec) open() (*os.File, error) {
	if s.Log == "" {
		return os.CreateTemp(s.Dir, "*.log")
	}
	return os.OpenFile(s.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
}

// WaitReady polls ready for up to 30 s. Use it with a nil Spec.Ready for processes that need other processes to become
// ready.
func (p *Process) WaitReady(ctx context.Context, ready func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	tick := time.Tick(20 * time.Millisecond)
	var last error // the last error before the timeout, which says more than the timeout does
	for {
		try, stop := context.WithTimeout(ctx, time.Second)
		err := ready(try)
		stop()
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		select {
		case <-p.ended:
			return fmt.Errorf("proc: %s ended before it was ready: %s\n%s", p.name, p.cmd.ProcessState, p.logTail())
		case <-ctx.Done():
			return fmt.Errorf("proc: %s is not ready: %w: %w\n%s", p.name, ctx.Err(), last, p.logTail())
		case <-tick:
		}
	}
}

// PID returns the process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Signal sends a signal. It fails if the process is gone.
func (p *Process) Signal(s os.Signal) error { return p.cmd.Process.Signal(s) }

// Kill ends the process as kill -9 does, and waits until it is gone. It fails if the process had already ended.
func (p *Process) Kill() error {
	if err := p.cmd.Process.Kill(); err != nil {
		return fmt.Errorf("proc: %s ended by itself before it was killed: %w\n%s", p.name, err, p.logTail())
	}
	<-p.ended
	return nil
}

// Ended returns a channel that is closed when the process has exited.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// Err returns nil if the process exited with code 0. Call it after Ended is closed.
func (p *Process) Err() error { return p.err }

// ExitCode returns -1 if a signal ended the process. Call it after Ended is closed.
func (p *Process) ExitCode() int { return p.cmd.ProcessState.ExitCode() }

// Stop ends the process. It fails if the process had already ended, because that spoils a measurement.
func (p *Process) Stop() error {
	if chans.Closed(p.ended) {
		return fmt.Errorf("proc: %s ended by itself: %s\n%s", p.name, p.cmd.ProcessState, p.logTail())
	}
	return p.end()
}

func (p *Process) end() error {
	if err := p.Signal(syscall.SIGTERM); err != nil { // Windows has no such signal
		_ = p.cmd.Process.Kill()
	}
	if chans.Await(p.ended, stopTimeout) {
		return nil
	}
	err := p.Kill()
	return errors.Join(fmt.Errorf("proc: %s did not end within %v of SIGTERM and was killed", p.name, stopTimeout), err)
}

// Log returns the process's output so far, or the error of reading it.
func (p *Process) Log() string {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

func (p *Process) logTail() string {
	text := p.Log()
	return text[max(0, len(text)-4096):]
}
