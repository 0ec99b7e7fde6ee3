package demo

import (
	"strings"
	"testing"
)

func TestTheRollingRestartIsSkippedOnWindows(t *testing.T) {
	var out strings.Builder
	s := &story{verdict: verdict{out: &out}, goos: "windows"}
	if err := s.rollingRestart(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := out.String(); !strings.Contains(got, "Skipped: ") || strings.Contains(got, "handed off") {
		t.Errorf("want a reason for the skip and no handoff, got:\n%s", got)
	}
}
