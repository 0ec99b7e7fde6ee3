package config

import (
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// withoutDescriptors calls f while this process can open nothing.
func withoutDescriptors(t *testing.T, f func()) {
	t.Helper()
	var was syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &was); err != nil {
		t.Fatal(err)
	}
	none := was
	none.Cur = 0
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &none); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &was); err != nil {
			t.Fatal(err)
		}
	}()
	f()
}

// A process without file descriptors knows nothing of its files: they have neither changed nor are they rejected.
func TestWithoutDescriptorsNothingIsRejected(t *testing.T) {
	for _, content := range []string{oneLimit, "limits_dir: " + t.TempDir() + "\n" + oneLimit} {
		withReloader(t, content, func(t *testing.T, g *reloadingNode) {
			g.running()
			time.Sleep(time.Second)
			notes := g.logged.Count(slog.LevelInfo)
			withoutDescriptors(t, func() {
				time.Sleep(time.Minute)
			})
			g.expect("nothing was read", 0, 0, "api=5/min")
			if n := g.logged.CountErrors(slog.LevelWarn, syscall.EMFILE); n != 1 {
				t.Errorf("the log tells of it %d times: %s", n, g.logged)
			}
			time.Sleep(time.Minute)
			g.expect("nothing has changed", 0, 0, "api=5/min")
			if g.logged.Count(slog.LevelError) != 0 || g.logged.Count(slog.LevelInfo, "why") != 0 {
				t.Errorf("the log tells of a rejection or a reload: %s", g.logged)
			}
			if g.logged.Count(slog.LevelInfo) != notes+1 {
				t.Errorf("the log does not tell once that the files are readable again: %s", g.logged)
			}
			g.save("jatah.yaml", strings.Replace(content, "5/min", "6/min", 1))
			withoutDescriptors(t, func() {
				g.signals <- syscall.SIGHUP
				synctest.Wait()
				g.expect("a signal that cannot be obeyed yet", 0, 0, "api=5/min")
			})
			time.Sleep(pollInterval + time.Second)
			g.expect("a signal that is obeyed as soon as it can be", 1, 0, "api=6/min")
		})
	}
}
