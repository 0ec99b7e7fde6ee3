package web

import (
	"testing"
	"time"
)

func TestTheDetailRoundsTheWaitUp(t *testing.T) {
	for wait, want := range map[time.Duration]string{
		0:               "1 second",
		time.Second:     "1 second",
		time.Second + 1: "2 seconds",
		time.Hour:       "3600 seconds",
	} {
		want = "Too many requests; try again in " + want + "."
		if got := string(AppendDetailLimited(nil, wait)); got != want {
			t.Errorf("AppendDetailLimited(%v) = %q, want %q", wait, got, want)
		}
	}
}

func TestRetryIn(t *testing.T) {
	for header, want := range map[string]string{
		"":        "later",
		"1":       "in 1 second",
		"119":     "in 119 seconds",
		"121":     "in 3 minutes",
		"7200":    "in 2 hours",
		"2591999": "in 30 days",
	} {
		if got := retryIn(header); got != want {
			t.Errorf("retryIn(%q) = %q, want %q", header, got, want)
		}
	}
}
