//go:build system

package process

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

func TestDemoKeepsItsPromisesAndLeavesNothingBehind(t *testing.T) {
	besideOthers(t)
	cmd := exec.Command(binary, "demo", "--keep")
	// The nodes of this demo are known by a mark in their environment.
	mark := fmt.Sprintf("DEMO_TEST_MARK=%d-%d", os.Getpid(), time.Now().UnixNano())
	cmd.Env = append(proctest.WithoutSettings(os.Environ()), mark)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer cmd.Process.Kill()
	var text strings.Builder
	for lines := bufio.NewScanner(out); lines.Scan(); {
		line := lines.Text()
		fmt.Fprintln(&text, line)
		if len(line) > 80 || strings.Contains(line, "\x1b") {
			t.Errorf("not a plain line of at most 80 columns: %q", line)
		}
		if addr, ok := strings.CutPrefix(line, "  export JATAH_ADDR="); ok {
			if out, err := exec.Command(binary, "health", "--addr", addr).CombinedOutput(); err != nil {
				t.Errorf("the cluster was not kept: %v\n%s", err, out)
			}
			cmd.Process.Signal(os.Interrupt)
		}
	}
	t.Log(&text)
	if err := cmd.Wait(); err != nil || !strings.Contains(text.String(), "Every promise held") {
		t.Errorf("demo did not keep its promises: %v", err)
	}
	expect.Equal(t, "processes left behind", processesWith(mark), nil)
}
