package config

import (
	"strings"
	"testing"
)

// Very deep nesting is rejected, in the configuration file and in the files of limits_dir.
func TestWhatIsNestedWithoutEndIsRejected(t *testing.T) {
	for _, text := range []string{
		strings.Repeat("[", 2<<20), "\n\nlimits: " + strings.Repeat("{a: ", 1<<20), strings.Repeat("- ", 2<<20),
		"limits:\n" + strings.Repeat("? ", 1<<20),
		strings.Repeat("[\n", 1<<19),
		"limits: " + strings.Repeat(`["]",`, 100_000),
	} {
		doc := Document{Name: "f.yaml", Data: []byte(text)}
		_, asMain := merge(doc.parse(), nil, nil).finish()
		_, asLimits := merge(nil, nil, nil, doc).finish()
		for _, err := range []error{asMain, asLimits} {
			expectError(t, text, err, "lists and groups are nested")
		}
	}
}
