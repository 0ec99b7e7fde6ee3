package proc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func shell(t *testing.T, script string) Spec {
	t.Helper()
	program, err := exec.LookPath("sh")
	if err != nil {
		t.Skipf("needs sh in PATH: %v", err)
	}
	return Spec{Program: program, Args: []string{"-c", script}, Dir: t.TempDir()}
}

func gone(t *testing.T, pid int) {
	t.Helper()
	if err := syscall.Kill(pid, 0); err != syscall.ESRCH {
		t.Errorf("process %d: %v, want %v", pid, err, syscall.ESRCH)
	}
}

func TestStopEndsTheProcess(t *testing.T) {
	p, err := Start(t.Context(), shell(t, "exec sleep 600"))
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(p.PID(), 0); err != nil {
		t.Fatalf("process %d does not run: %v", p.PID(), err)
	}
	if err := p.Stop(); err != nil {
		t.Error(err)
	}
	gone(t, p.PID())
}

func TestAProcessThatNeverBecomesReadyIsEnded(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	never := errors.New("not yet")
	file := filepath.Join(t.TempDir(), "pid")
	spec := shell(t, "echo $$ >"+file+"; exec sleep 600")
	var pid int
	spec.Ready = func(context.Context) error {
		text, _ := os.ReadFile(file)
		if n, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil {
			pid = n
			cancel() // as an interrupt does
		}
		return never
	}
	if _, err := Start(ctx, spec); !errors.Is(err, context.Canceled) || !errors.Is(err, never) {
		t.Errorf("error %v, want that of the context and %v", err, never)
	}
	if pid == 0 {
		t.Fatal("the process did not start")
	}
	gone(t, pid)
}

func TestAProcessThatEndsByItself(t *testing.T) {
	spec := shell(t, "echo no port; exit 3")
	spec.Ready = func(context.Context) error { return errors.New("not yet") }
	_, err := Start(t.Context(), spec)
	if text := fmt.Sprint(err); !strings.Contains(text, "no port") || !strings.Contains(text, "exit status 3") {
		t.Errorf("error %v, want the exit status and what it said", err)
	}
	spec.Ready = nil
	p, err := Start(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}
	<-p.ended
	if err := p.Stop(); err == nil || !strings.Contains(err.Error(), "by itself") {
		t.Errorf("error %v, want that it ended by itself", err)
	}
}

func TestAddressesDiffer(t *testing.T) {
	addrs, err := Addresses(50)
	if err != nil {
		t.Fatal(err)
	}
	seen := make(map[string]bool)
	for _, a := range addrs {
		seen[a] = true
	}
	expect.Equal(t, "different addresses", len(seen), 50)
}
