package command

import (
	"strings"
	"testing"
)

// The port's tests compare the results of patterns with those of Redis.
func TestPatternsTakeFewSteps(t *testing.T) {
	key := strings.Repeat("a", 1000)
	for _, c := range []struct {
		pattern          string
		matches, decided bool
	}{
		{strings.Repeat("a*", 500), true, true},
		{strings.Repeat("a*", 500) + "b", false, true}, // exponential for a matcher that recurses
		{"*" + key[:20] + "b", false, true},
		{"*" + key[:500] + "b", false, false},
		{"*[" + strings.Repeat("b", 1<<20) + "]", false, false},
	} {
		if matches, decided := matchGlob(c.pattern, key); matches != c.matches || decided != c.decided {
			t.Errorf("%.30s: matches %v, decided %v", c.pattern, matches, decided)
		}
	}
}
