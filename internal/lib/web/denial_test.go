package web

import (
	"net/http"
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

func TestThePageSaysWhenToTryAgain(t *testing.T) {
	for header, want := range map[string]string{
		"":        DetailNever,
		"1":       "Try again in 1 second.",
		"119":     "Try again in 119 seconds.",
		"121":     "Try again in 3 minutes.",
		"7200":    "Try again in 2 hours.",
		"2591999": "Try again in 30 days.",
	} {
		if got := adviceFor(http.Header{"Retry-After": {header}}); got != want {
			t.Errorf("with Retry-After %q, the page says %q, want %q", header, got, want)
		}
	}
}
