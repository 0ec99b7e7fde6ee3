package web

import "testing"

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
