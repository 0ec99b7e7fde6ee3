package report

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"
)

// Meta says which code was measured, and where.
type Meta struct {
	Commit string // with "-dirty" if the code had uncommitted changes
	Facts  []string
}

// Describe returns the Meta of a run that has just ended. root is the directory of the repository.
func (s Suite) Describe(ctx context.Context, root string, rounds int) Meta {
	m := Meta{Commit: commit(ctx, root), Facts: []string{
		"date: " + time.Now().UTC().Format(time.DateOnly),
		fmt.Sprintf("machine: %s, %d processors", find("/proc/cpuinfo", `model name\s*: (.*)`), runtime.GOMAXPROCS(0)),
		fmt.Sprintf("system: %s %s/%s", runtime.Version(), runtime.GOOS, runtime.GOARCH),
	}}
	if !s.VirtualTime {
		m.Facts = append(m.Facts, fmt.Sprintf("rounds: %d", rounds),
			"load average at the end: "+find("/proc/loadavg", `(\S+ \S+ \S+)`))
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, d := range info.Deps {
			if slices.Contains(s.Modules, d.Path) {
				m.Facts = append(m.Facts, d.Path+" "+d.Version)
			}
		}
	}
	return m
}

func commit(ctx context.Context, root string) string {
	id, err := exec.CommandContext(ctx, "git", "-C", root, "rev-parse", "--short=10", "HEAD").Output()
	if err != nil {
		return "unknown"
	}
	short := strings.TrimSpace(string(id))
	// Pages and charts do not count, because the previous suite has just rewritten some.
	if exec.CommandContext(ctx, "git", "-C", root, "diff", "--quiet", "HEAD", "--", ":!*.md", ":!*.svg").Run() != nil {
		short += "-dirty"
	}
	return short
}

// find returns the group of the pattern's first match in a file.
func find(file, pattern string) string {
	text, _ := os.ReadFile(file) // only Linux has these files
	if m := regexp.MustCompile(pattern).FindSubmatch(text); m != nil {
		return string(m[1])
	}
	return "unknown"
}
