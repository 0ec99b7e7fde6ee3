package cluster

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func TestMemberlistLinesGoToSlog(t *testing.T) {
	for line, want := range map[string]string{
		"[DEBUG] memberlist: Stream connection from=1":            "DEBUG Stream connection from=1",
		"[ERR] memberlist: Decrypt packet failed: x":              "WARN Decrypt packet failed: x",
		"[WARN] memberlist: Got ping for unexpected node 'n1/00'": "DEBUG Got ping for unexpected node 'n1/00'",
		"[INFO] memberlist: Marking n1/00 as failed":              "DEBUG Marking n1/00 as failed",
		"no level": "INFO no level",
	} {
		level, text := logLevel(line)
		if got := level.String() + " " + text; got != want {
			t.Errorf("%q: got %q, want %q", line, got, want)
		}
	}
}

// Most of these lines need a rare interleaving, so the test looks for them in the source of the memberlist in use.
func TestMemberlistStillWritesTheExpectedLines(t *testing.T) {
	scale.SkipIfQuick(t)
	dir, err := exec.CommandContext(t.Context(), "go", "list", "-f", "{{.Dir}}", "github.com/hashicorp/memberlist").
		Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var source []byte
	for _, name := range []string{"net.go", "state.go"} {
		text, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), name))
		if err != nil {
			t.Fatal(err)
		}
		source = append(source, text...)
	}
	for _, prefix := range expected {
		if !bytes.Contains(source, []byte("] memberlist: "+prefix)) {
			t.Errorf("memberlist logs no line that begins with %q", prefix)
		}
	}
}

func TestRepeatedLinesAreLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		l := newLogBridge(slog.New(slog.NewTextHandler(&out, nil)))
		for i := range 40 {
			l.Printf("[ERR] memberlist: Conflicting address for n%d. Mine: 10.0.0.%d:1 Theirs: 10.0.0.9:1", i, i)
			time.Sleep(time.Second)
		}
		l.Printf("[ERR] memberlist: Something else")
		if n := strings.Count(out.String(), "Conflicting"); n != 1 {
			t.Errorf("%d lines:\n%s", n, out.String())
		}
		if !strings.Contains(out.String(), "Something else") {
			t.Error("another line was kept back")
		}
		time.Sleep(logInterval)
		l.Printf("[ERR] memberlist: Conflicting address for n1. Mine: x")
		if want := fmt.Sprint("suppressed=", 39); !strings.Contains(out.String(), want) {
			t.Errorf("no %s in\n%s", want, out.String())
		}
	})
}

func TestAStreamThatThisNodeHasClosedIsNoWarning(t *testing.T) {
	level, _ := logLevel("[ERR] memberlist: failed to receive: read tcp 10.0.0.4:7946: use of closed network connection")
	if level != slog.LevelDebug {
		t.Errorf("got the level %v", level)
	}
}
