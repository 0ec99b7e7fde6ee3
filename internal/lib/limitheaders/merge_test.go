package limitheaders

import (
	"strings"
	"testing"
)

func FuzzMembers(f *testing.F) {
	for _, s := range []string{"", `"a";r=1, "b";r=2`, `"a,b\"";r=1`, `"open`, `,, ,`, `x="a,b", y`, `"\`} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, line string) {
		var all []string
		for name, m := range members(line) {
			if inLine := m != "" && strings.Contains(line, m); !inLine || !strings.HasPrefix(m, strings.TrimRight(name, " \t")) {
				t.Fatalf("got the member %q, want a part of %q that begins with %q", m, line, name)
			}
			param(m, ";r=")
			all = append(all, m)
		}
		var again []string
		for _, m := range members(strings.Join(all, ", ")) {
			again = append(again, m)
		}
		if strings.Join(all, "\n") != strings.Join(again, "\n") {
			t.Fatalf("%q: %q, read again %q", line, all, again)
		}
	})
}
