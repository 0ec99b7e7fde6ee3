package invariant

import (
	"flag"
	"testing"
)

// Without this test, a change in the go command could silently switch all assertions off.
func TestAssertionsAreEnabledInOurTests(t *testing.T) {
	want := flag.Lookup("test.bench").Value.String() == ""
	if Enabled != want {
		t.Errorf("Enabled is %v in the program %q", Enabled, mainPackage())
	}
}

func TestOnlyOurOwnTestsAssert(t *testing.T) {
	for _, c := range []struct {
		main, arg string
		want      bool
	}{
		{module + ".test", "-test.v", true},
		{module + "/hybrid.test", "-test.benchmem", true},
		{module + "/hybrid.test", "-test.bench=.", false},
		{module + "/hybrid.test", "-test.bench", false},
		{module + "/hybrid.test", "-test.fuzz=FuzzServe", false},
		{module + "/cmd/jatah", "serve", false},
		{module + "-plugin.test", "-test.v", false},
		{"example.com/service.test", "-test.v", false},
		{"", "", false},
	} {
		if got := isOwnTest(c.main, []string{"program", c.arg}); got != c.want {
			t.Errorf("isOwnTest(%q, %q) = %v, want %v", c.main, c.arg, got, c.want)
		}
	}
}
